import type { GroupPeers, ReleasedEvent } from '../../../core/driver/driver.js';
import { isObject } from '../../../core/options/rules.js';
import type { NatsConnection, NatsMessage } from '../connection/vendor-internals.js';
import type { GroupPresence } from './group-presence.js';

/**
 * Lets the members that read one consumer hand waiting events to each other. Its messages share the subject of
 * `GroupPresence`, so they need no further permission. They contain no space, so that class ignores them.
 */
export class ConsumerPeers implements GroupPeers {
  /** Stops listening. */
  readonly close: () => void;

  constructor(
    private readonly group: Pick<GroupPresence, 'subject' | 'listen'>,
    private readonly host: ConsumerPeersHost,
  ) {
    this.close = group.listen((message) => this.receive(message));
  }

  async hasIdleMember(): Promise<boolean> {
    try {
      const request = this.host.connection()?.request(this.group.subject, this.encode({}), { timeout: replyTimeoutMs });
      return (await request)?.string() === idleReply;
    } catch {
      // Busy members do not reply.
      return false;
    }
  }

  announceRelease(events: readonly ReleasedEvent[]): void {
    for (let from = 0; from < events.length; from += eventsPerMessage)
      this.publish(this.group.subject, this.encode({ released: events.slice(from, from + eventsPerMessage) }));
  }

  private encode(fields: { readonly released?: readonly ReleasedEvent[] }): string {
    return JSON.stringify({ consumer: this.host.getConsumer(), from: this.host.id, ...fields });
  }

  private receive(message: NatsMessage): void {
    const { consumer, from, released } = parse(message);
    if (consumer !== this.host.getConsumer() || from === this.host.id) return;
    if (Array.isArray(released)) this.host.onReleased(released.filter(isReleasedEvent));
    else if (message.reply && this.host.isIdle()) this.publish(message.reply, idleReply);
  }

  private publish(subject: string, text: string): void {
    try {
      this.host.connection()?.publish(subject, text);
    } catch {
      // The connection is closed.
    }
  }
}

interface ConsumerPeersHost {
  /** Unique to the subscription. */
  readonly id: string;
  /** Identifies the consumer, whose name is unique only within its stream. */
  getConsumer(): string;
  /** `undefined` while disconnected. */
  connection(): NatsConnection | undefined;
  isIdle(): boolean;
  onReleased(events: readonly ReleasedEvent[]): void;
}

const idleReply = 'idle';
const replyTimeoutMs = 1_000;
const eventsPerMessage = 100;

/** Any client can publish on the subject. */
const maxMessageBytes = 16_384;

function parse(message: NatsMessage): Readonly<Record<string, unknown>> {
  try {
    const value: unknown = message.data.length > maxMessageBytes ? undefined : JSON.parse(message.string());
    return isObject(value) ? { ...value } : {};
  } catch {
    return {};
  }
}

function isReleasedEvent(value: unknown): value is ReleasedEvent {
  if (!isObject(value)) return false;
  const { sequence, timestampNs, renewals }: Record<string, unknown> = { ...value };
  return Number.isSafeInteger(sequence) && typeof timestampNs === 'number' && Number.isSafeInteger(renewals);
}
