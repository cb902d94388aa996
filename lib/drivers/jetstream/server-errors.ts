import { ConnectFailedError, SubscribeFailedError } from '../../core/errors/connection.js';
import type { CoreClient } from '../shared/core-client.js';
import { classifyConnectError } from '../shared/nats-errors.js';
import type { Reconnector } from '../shared/reconnector.js';
import type { JetStreamPublisher } from './publishing/jetstream-publisher.js';

/** A problem that has not recurred for this long is considered over, since the server does not report its end. */
export const transientProblemMs = 120_000;

/**
 * Without permission for these, a pause is noticed only after a reconnect, and a changed consumer at the next start.
 */
export const advisories = ['PAUSE', 'MAX_DELIVERIES'].map((kind) => `$JS.EVENT.ADVISORY.CONSUMER.${kind}.>`);

interface ServerErrorsSetup {
  readonly servers: readonly string[];
  readonly core: CoreClient;
  readonly apiPrefix: string;
  readonly inboxPrefix: string;
}

/** Handles the server's `-ERR` messages: failed logins and permissions violations. */
export class ServerErrors {
  private readonly optional = new Set(advisories);

  constructor(
    private readonly reconnector: Reconnector,
    private readonly publisher: JetStreamPublisher,
    private readonly setup: ServerErrorsSetup,
  ) {}

  /** Marks a subscription as optional, so that a permissions violation for it is not reported. */
  allow(subject: string): void {
    this.optional.add(subject);
  }

  /** Forbidden API requests are ignored here, since the client rejects them itself. */
  handle(error: Error): void {
    const { servers, core, apiPrefix, inboxPrefix } = this.setup;
    const { subject } = error as { readonly subject?: string };
    if (error.name !== 'PermissionViolationError' || subject === undefined) {
      const { advice } = classifyConnectError(error.message) ?? {};
      const details = { cause: error, ...(advice !== undefined && { advice }) };
      this.reconnector.report('login', { kind: 'connection' }, new ConnectFailedError(servers, error.message, details));
      return;
    }
    const isPublish = (error as { readonly operation?: string }).operation === 'publish';
    if (!isPublish && core.onRefused(subject)) return;
    if (isPublish && core.requested.has(subject)) this.reportForbidden(subject, 'requests time out');
    if (isPublish && subject.startsWith('_INBOX') && core.isResponder)
      this.reportForbidden(subject.replace(/\..*/, '.>'), 'its callers get no replies');
    else if (isPublish && !subject.startsWith('$JS.')) this.publisher.rejectForbidden(subject, error.message);
    else if (isPublish && subject.startsWith('$JS.ACK.'))
      this.reportForbidden('$JS.ACK.>', 'handled events are redelivered');
    else if (subject.includes('.CONSUMER.MSG.NEXT.'))
      this.reportForbidden(`${apiPrefix}.CONSUMER.MSG.NEXT.>`, 'no events arrive');
    else if (this.optional.has(subject)) return;
    else if (!isPublish) this.reportForbidden(`${inboxPrefix}.>`, 'no replies arrive', 'subscribe');
  }

  private reportForbidden(subject: string, effect: string, action = 'publish'): void {
    const reason = `this user may not ${action} to it, so ${effect}`;
    const advice = `add "${subject}" to its permissions to ${action}`;
    const error = new SubscribeFailedError(subject, reason, { advice, about: `permission for "${subject}"` });
    this.reconnector.report(`permission ${subject}`, { kind: 'permission' }, error, transientProblemMs);
  }
}
