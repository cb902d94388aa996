import { randomUUID } from 'node:crypto';
import { errorText } from '../../core/errors/describe.js';
import { IncompatibleDependencyError } from '../../core/errors/options.js';
import { systemClock } from '../../core/util/clock.js';
import type { InboundMessage } from '../../drivers/jetstream/connection/inbound-messages.js';
import { JetStreamWire } from '../../drivers/jetstream/connection/outbound-commands.js';
import type { NatsConnection, NatsMessage } from '../../drivers/jetstream/connection/vendor-internals.js';
import { rawHeaders, getProtocol } from '../../drivers/jetstream/connection/vendor-internals.js';
import { JetStreamApiError } from '../../drivers/jetstream/connection/jetstream-api.js';
import type { PubAck } from '../../drivers/jetstream/streams/ack-source.js';
import { watchForbidden } from '../preflight/forbidden-subjects.js';

/** Called once per write, without an error if the event is stored or is a duplicate. */
export type Written = (error: JetStreamApiError | undefined) => void;

const zero = 0x30;
/**
 * A successful pub ack begins with this; one with an error does not. Source: nats-server 2.15.2 server/stream.go
 * (processJetStreamMsg).
 */
const storedStart = Buffer.from('{"stream":');

/**
 * Pipelines ordered writes to any number of streams over one connection. It never retries: the caller handles errors.
 */
export class StreamWriter {
  private readonly inFlight = new Map<number, Written>();
  private readonly inbox: string;
  private readonly wire: JetStreamWire | undefined;
  /** The time of the last permission violation, by subject. */
  private readonly forbidden = new Map<string, number>();
  private count = 0;
  private knownMaxBytes = Infinity;
  /** Pending while the connection is down. */
  private reconnected: Promise<void> | undefined;
  private endWait: () => void = () => undefined;
  /** The server's last error since the connection was lost. */
  private connectError: Error | undefined;

  constructor(
    private readonly connection: NatsConnection,
    inboxPrefix: string,
  ) {
    this.inbox = `${inboxPrefix}.${randomUUID().replaceAll('-', '')}.`;
    const protocol = getProtocol(connection);
    if (!(protocol instanceof IncompatibleDependencyError)) this.wire = new JetStreamWire(protocol, systemClock);
    const replies = connection.subscribe(`${this.inbox}*`, {
      callback: (error, message) => {
        if (error === null) this.onReply(message);
      },
    });
    this.wire?.receive(replies, (message) => this.onStored(message));
    void this.watch();
    void watchForbidden(connection, (subject) => this.forbidden.set(subject, systemClock.nowMs()));
  }

  /**
   * Whether the server has reported a permission violation for the subject since `sinceMs`. Such a write gets no ack.
   */
  isForbidden(subject: string, sinceMs: number): boolean {
    return (this.forbidden.get(subject) ?? -Infinity) >= sinceMs;
  }

  /** The server's `max_payload`, which includes headers. While disconnected it is the last known value. */
  get maxBytes(): number {
    this.knownMaxBytes = this.connection.info?.max_payload ?? this.knownMaxBytes;
    return this.knownMaxBytes;
  }

  /** Why nothing can be written, while the connection is down. The client keeps retrying, even after a rejected login. */
  get connectionProblem(): Error | undefined {
    if (this.reconnected === undefined) return undefined;
    const { connectError } = this;
    if (connectError === undefined)
      return new Error('the copier has lost its connection to the nats-server and is reconnecting');
    const advice = /authori[sz]ation|authentication/i.test(connectError.message)
      ? '; restart "migrate copy" with valid credentials in --to or --to-creds'
      : '';
    return new Error(`the nats-server rejects the copier's login (${connectError.message})${advice}`);
  }

  /** Resolves when the connection is up or closed, or when the signal aborts. */
  async untilConnected(signal: AbortSignal): Promise<void> {
    if (this.reconnected === undefined || signal.aborted) return;
    const { promise: aborted, resolve: onAbort } = Promise.withResolvers();
    signal.addEventListener('abort', onAbort);
    await Promise.race([this.reconnected, aborted]);
    signal.removeEventListener('abort', onAbort);
  }

  /** `headers` is the complete header block as a Latin-1 string, including the final empty line. */
  write(subject: string, headers: string, data: Uint8Array, done: Written): void {
    if (this.reconnected !== undefined) {
      // The client would silently drop the write when it reconnects.
      queueMicrotask(() => done(connectionLost()));
      return;
    }
    const bytes = headers.length + data.length;
    if (this.maxBytes > 0 && bytes > this.maxBytes) {
      const reason = `an event of ${bytes} bytes is larger than the ${this.maxBytes} that the nats-server accepts`;
      queueMicrotask(() => done(new JetStreamApiError(`${reason}: raise its max_payload`, 400)));
      return;
    }
    this.count += 1;
    const key = this.count;
    this.inFlight.set(key, done);
    const reply = this.inbox + String(key);
    if (this.wire?.publish(`HPUB ${toBytes(subject)} ${reply} `, headers, data) === true) return;
    try {
      this.connection.publish(subject, data, { reply, headers: rawHeaders(headers) });
    } catch (cause) {
      this.inFlight.delete(key);
      const reason = errorText(cause);
      queueMicrotask(() => done(new JetStreamApiError(reason, 503, 0, { cause })));
    }
  }

  /** Fast path: recognizes a successful pub ack from its bytes. Returns false for replies that need parsing. */
  private onStored({ bytes, subjectFrom, subjectTo, headersFrom, dataFrom }: InboundMessage): boolean {
    if (headersFrom !== dataFrom || !startsWith(bytes, dataFrom, storedStart)) return false;
    let key = 0;
    for (let at = subjectFrom + this.inbox.length; at < subjectTo; at += 1) key = key * 10 + (bytes[at] ?? 0) - zero;
    const done = this.inFlight.get(key);
    this.inFlight.delete(key);
    done?.(undefined);
    return true;
  }

  private onReply(message: NatsMessage): void {
    const key = Number(message.subject.slice(this.inbox.length));
    const done = this.inFlight.get(key);
    if (done === undefined) return;
    this.inFlight.delete(key);
    done(parsePubAckError(message));
  }

  /** Tracks the connection. Writes that were in flight when it was lost never get an ack. */
  private async watch(): Promise<void> {
    for await (const status of this.connection.status()) {
      const { type } = status;
      if (type === 'error' && this.reconnected !== undefined) this.connectError = status.error;
      if (type === 'disconnect') {
        this.reconnected ??= new Promise((resolve) => (this.endWait = resolve));
        this.wire?.transportLost();
        this.failAll();
      } else if (type === 'reconnect') {
        this.wire?.transportRestored();
        this.reconnected = undefined;
        this.connectError = undefined;
        this.endWait();
      }
    }
    this.failAll();
    this.endWait();
  }

  private failAll(): void {
    const lost = [...this.inFlight.values()];
    this.inFlight.clear();
    for (const done of lost) done(connectionLost());
  }
}

/** The pub ack timeout. A stream without a leader, or with a full disk, does not reply at all. */
export const silenceMs = 10_000;

export const createNoReplyError = (): JetStreamApiError =>
  new JetStreamApiError(
    'JetStream did not acknowledge a write; check its log. If the disk was full, free some space and restart the nats-server',
    503,
  );

const connectionLost = (): JetStreamApiError => new JetStreamApiError('the connection was lost', 503);

/** Returns the UTF-8 bytes of a string as a Latin-1 string. */
export const toBytes = (text: string): string => Buffer.from(text).toString('latin1');

function startsWith(bytes: Uint8Array, from: number, start: Uint8Array): boolean {
  for (let index = 0; index < start.length; index += 1) if (bytes[from + index] !== start[index]) return false;
  return true;
}

function parsePubAckError(message: NatsMessage): JetStreamApiError | undefined {
  // An empty reply is the server's "no responders": no stream has the subject.
  if (message.data.length === 0) return new JetStreamApiError('no stream has this subject', 503);
  const { seq, error } = message.json<PubAck>();
  if (error === undefined && seq !== undefined) return undefined;
  const { description = 'a pub ack without a sequence', code = 500, err_code: errorCode } = error ?? {};
  return new JetStreamApiError(description, code, errorCode);
}
