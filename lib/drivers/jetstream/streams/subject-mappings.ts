import { afterAtMost, afterRealTime, systemClock } from '../../../core/util/clock.js';
import { isOlder, mayMisdirectTraces } from '../connection/server-version.js';
import { rawHeaders } from '../connection/vendor-internals.js';
import type { NatsConnection, NatsMessage } from '../connection/vendor-internals.js';
import { parseJsonObject } from '../connection/jetstream-api.js';
import { maxCachedSubjects } from './stream-cache.js';

/**
 * Finds out where the server's subject mappings send a publish, with a trace-only message that nobody receives. That
 * needs nats-server 2.11 and the permission to publish to the inbox; without them, every subject counts as unmapped.
 */
export class SubjectMappings {
  private readonly mapped = new Map<string, string>();
  /** The running traces, by their inbox. */
  private readonly traces = new Map<string, () => void>();
  private count = 0;
  private isForbidden = false;

  /** @param inbox - the prefix of the subjects on which traces arrive */
  constructor(
    private readonly connection: () => NatsConnection,
    private readonly inbox: string,
  ) {}

  /** The subject that this one was last found to be mapped to. */
  get(subject: string): string | undefined {
    return this.mapped.size === 0 ? undefined : this.mapped.get(subject);
  }

  /** Records the result of {@link resolve}. */
  set(subject: string, stored: string): void {
    if (this.mapped.size >= maxCachedSubjects) this.mapped.clear();
    if (stored === subject) this.mapped.delete(subject);
    else this.mapped.set(subject, stored);
  }

  /** Asks the server for the subject under which it would store a publish. Never rejects. */
  resolve(subject: string): Promise<string> {
    this.count += 1;
    const inbox = this.inbox + String(this.count);
    return new Promise<string>((resolve) => {
      const connection = this.connection();
      const version = connection.info?.version ?? '';
      if (this.isForbidden || isOlder(version, firstVersionWithTraces)) {
        resolve(subject);
        return;
      }
      const subscription = connection.subscribe(inbox, {
        callback: (error, message) => {
          const stored = error === null ? readStoredSubject(subject, message) : subject;
          if (stored !== undefined) finish(stored);
        },
      });
      let cancelResend: (() => void) | undefined;
      const finish = (stored = subject): void => {
        cancel();
        cancelResend?.();
        this.traces.delete(inbox);
        subscription.unsubscribe();
        resolve(stored);
      };
      const cancel = afterAtMost(systemClock, traceTimeoutMs, finish);
      this.traces.set(inbox, finish);
      void subscription.closed.then(() => finish());
      const headers = rawHeaders(`NATS/1.0\r\nNats-Trace-Dest: ${inbox}\r\nNats-Trace-Only: true\r\n\r\n`);
      const send = (): void => {
        try {
          connection.publish(subject, '', { headers });
          if (mayMisdirectTraces(version)) cancelResend = afterRealTime(systemClock, resendMs, send);
        } catch {
          finish();
        }
      };
      send();
      // The connection was just lost, which the next request reports.
    }).catch(() => subject);
  }

  /** Call it for each permissions violation of a publish. */
  onForbidden(subject: string): void {
    const finish = this.traces.get(subject);
    this.isForbidden ||= finish !== undefined;
    finish?.();
  }

  onReconnect(): void {
    this.isForbidden = false;
  }
}

const firstVersionWithTraces = [2, 11] as const;

/** The server itself replies, without waiting for other servers. */
const traceTimeoutMs = 2_000;

/** A saturated connection can lose every second trace, so the time limit must allow many attempts. */
const resendMs = 100;

/** Source: nats-server 2.15.2 server/msgtrace.go (MsgTraceEvent). */
interface Trace {
  readonly events?: readonly ({
    readonly type?: string;
    readonly kind?: number;
    readonly subj?: string;
    readonly to?: unknown;
  } | null)[];
}

const clientConnection = 0;

/** `undefined` for the trace of another subject, or of a further server that the message has passed. */
function readStoredSubject(subject: string, message: NatsMessage): string | undefined {
  const { events } = parseJsonObject<Trace>(message) ?? {};
  if (!(events instanceof Array) || events[0]?.kind !== clientConnection) return undefined;
  if ((events[0].subj ?? subject) !== subject) return undefined;
  const to = events.find((event) => event?.type === 'sm')?.to;
  return typeof to === 'string' ? to : subject;
}
