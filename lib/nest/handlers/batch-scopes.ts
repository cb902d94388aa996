import type { BatchInbox, InboxTarget } from '../../core/batches/batch-inbox.js';
import type { BatchScope } from '../../core/batches/batch-run.js';
import { HandlerConflictError, InvalidOptionError } from '../../core/errors/options.js';
import { getInboxConsumer } from '../../core/exactly-once/inbox-gate.js';
import type { InboxOptions } from '../../core/options/exactly-once.js';
import { getRecordOwner } from './subscribable-handler.js';
import type { SubscribableHandler } from './subscribable-handler.js';

/**
 * Connects the batches of a server's handlers to its event store. The server does not know which handler uses which
 * batch, so the checks that `inbox` on a handler gets at start run at the first `add()`.
 */
export class BatchScopes {
  private inbox: BatchInbox | undefined;
  /** The handler that records under each consumer. */
  private readonly owners = new Map<string, SubscribableHandler>();

  /** @param openInbox - throws if the server has no `store` */
  constructor(
    handlers: readonly SubscribableHandler[],
    private readonly server: Pick<BatchScope, 'clock' | 'problems'>,
    private readonly openInbox: (handler: SubscribableHandler) => BatchInbox,
  ) {
    for (const handler of handlers) {
      const { inbox } = handler.options;
      if (inbox !== undefined) this.owners.set(getInboxConsumer(getRecordOwner(handler), inbox), handler);
    }
  }

  create(handler: SubscribableHandler, rerun: BatchScope['rerun']): BatchScope {
    let last: { readonly options: InboxOptions; readonly target: InboxTarget } | undefined;
    return {
      ...this.server,
      name: handler.name,
      options: handler.options,
      rerun,
      resolveTarget: (options) => {
        assertNoTransaction(handler);
        if (options === undefined) return undefined;
        if (last?.options !== options) last = { options, target: this.createTarget(handler, options) };
        return last.target;
      },
    };
  }

  private createTarget(handler: SubscribableHandler, options: InboxOptions): InboxTarget {
    const consumer = getInboxConsumer(getRecordOwner(handler), options);
    if (options.consumer === undefined) this.claimDefaultConsumer(handler, consumer);
    this.inbox ??= this.openInbox(handler);
    return { inbox: this.inbox, consumer, name: handler.name, subject: handler.subject, options: handler.options };
  }

  private claimDefaultConsumer(handler: SubscribableHandler, consumer: string): void {
    const { name, subject, service, hasStableService, options } = handler;
    if (!hasStableService) {
      const conflict =
        `would keep its records under "${service}", which changes at each start; ` +
        'set inbox.consumer, a queueGroup, a durableName or a fixed clientId';
      throw new InvalidOptionError('inbox', 'inbox.consumer or a fixed name', service, {
        owner: `the StanBatch in ${name}`,
        conflict,
      });
    }
    // Each handler would see the other's ids as duplicates.
    const owner = this.owners.get(consumer) ?? handler;
    if (owner !== handler) {
      const { queueGroup, durableName } = options;
      throw new HandlerConflictError({
        firstHandler: owner.name,
        secondHandler: name,
        subject,
        queueGroup,
        durableName,
        option: 'inbox',
      });
    }
    this.owners.set(consumer, handler);
  }
}

/** Such a handler would hold one database connection while it waits for another, and could exhaust the pool. */
function assertNoTransaction({ name, options: { inbox, version } }: SubscribableHandler): void {
  if (inbox === undefined && version === undefined) return;
  const conflict =
    'cannot be combined with StanBatch.add(), since the handler would hold a database connection while it waits; ' +
    'set inbox on the batch instead';
  throw new InvalidOptionError(version === undefined ? 'inbox' : 'version', 'false', version ?? inbox, {
    owner: name,
    conflict,
  });
}
