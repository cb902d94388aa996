import { randomUUID } from 'node:crypto';
import { errorText } from '../../core/errors/describe.js';
import { systemClock } from '../../core/clock.js';
import { IncompatibleDependencyError } from '../../core/errors/options.js';
import type { InboundMessage } from '../../drivers/jetstream/connection/inbound-messages.js';
import { JetStreamApiError } from '../../drivers/jetstream/jetstream-api.js';
import { JetStreamWire } from '../../drivers/jetstream/connection/outbound-commands.js';
import type { NatsConnection, NatsMessage } from '../../drivers/jetstream/connection/vendor-internals.js';
import { rawHeaders, getProtocol } from '../../drivers/jetstream/connection/vendor-internals.js';
import { watchForbidden } from '../preflight/forbidden-subjects.js';

/** Called once with what became of a write: no error if it is stored (or had been, by its id). */
export type Written = (error: JetStreamApiError | undefined) => void;

const zero = 0x30;
/** An answer with an error begins with that. Source: nats-server 2.15.2 server/stream.go (processJetStreamMsg). */
const storedStart = Buffer.from('{"stream":');

interface PubAck {
  readonly seq?: number;
  readonly error?: { readonly code?: number; readonly err_code?: number; readonly description?: string };
}

/**
 * Writes to streams over one connection, any number of writes at a time, in the order of the calls. Knows no stream and
 * repeats nothing: the caller decides what an error means.
 */
export class StreamWriter {
  private readonly inFlight = new Map<number, Written>();
  private readonly inbox = `_INBOX.${randomUUID().replaceAll('-', '')}.`;
  private readonly wire: JetStreamWire | undefined;
  /** When a write was refused, by subject. */
  private readonly forbidden = new Map<string, number>();
  private count = 0;
  private knownMaxBytes = Infinity;
  /** Pending while the server is away. */
  private reconnected: Promise<void> | undefined;
  private endWait: () => void = () => undefined;

  constructor(private readonly connection: NatsConnection) {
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

  /** Whether the server has said since then that the user must not write to a subject: such a write gets no answer. */
  isForbidden(subject: string, sinceMs: number): boolean {
    return (this.forbidden.get(subject) ?? -Infinity) >= sinceMs;
  }

  /** The most bytes that an event may have, headers included. While the connection is lost, the last server's limit counts. */
  get maxBytes(): number {
    this.knownMaxBytes = this.connection.info?.max_payload ?? this.knownMaxBytes;
    return this.knownMaxBytes;
  }

  /** Resolves at once, or when a lost connection is there again; also if it is closed, or the signal aborted. */
  async untilConnected(signal: AbortSignal): Promise<void> {
    if (this.reconnected === undefined || signal.aborted) return;
    const aborted = new Promise((resolve) => signal.addEventListener('abort', resolve, { once: true }));
    await Promise.race([this.reconnected, aborted]);
  }

  /** `subject` as it is; `headers`: the whole block, from its first line to the empty one, with a character per byte. */
  write(subject: string, headers: string, data: Uint8Array, done: Written): void {
    if (this.reconnected !== undefined) {
      // The client would drop it when it reconnects, and there would be no answer.
      queueMicrotask(() => done(connectionLost()));
      return;
    }
    const bytes = headers.length + data.length;
    if (this.maxBytes > 0 && bytes > this.maxBytes) {
      const reason = `an event of ${bytes} bytes is larger than the ${this.maxBytes} that the nats-server takes`;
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

  /** Takes the answer that says that an event is stored straight from its bytes; any other is parsed. */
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

  /** What was on its way when the connection was lost gets no answer. */
  private async watch(): Promise<void> {
    for await (const { type } of this.connection.status()) {
      if (type === 'disconnect') {
        this.reconnected ??= new Promise((resolve) => (this.endWait = resolve));
        this.wire?.transportLost();
        this.failAll();
      } else if (type === 'reconnect') {
        this.wire?.transportRestored();
        this.reconnected = undefined;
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

/** A stream without a leader answers nothing at all, and neither does one that cannot write to its disk. */
export const silenceMs = 10_000;

export const createNoReplyError = (): JetStreamApiError =>
  new JetStreamApiError(
    'JetStream does not answer a write, and its log says why; after a full disk, make room and restart the nats-server',
    503,
  );

const connectionLost = (): JetStreamApiError => new JetStreamApiError('the connection was lost', 503);

/** A character per byte. */
export const toBytes = (text: string): string => Buffer.from(text).toString('latin1');

function startsWith(bytes: Uint8Array, from: number, start: Uint8Array): boolean {
  for (let index = 0; index < start.length; index += 1) if (bytes[from + index] !== start[index]) return false;
  return true;
}

function parsePubAckError(message: NatsMessage): JetStreamApiError | undefined {
  // Without a stream that takes the subject the server itself answers, with no data.
  if (message.data.length === 0) return new JetStreamApiError('no stream takes it', 503);
  const { seq, error } = message.json<PubAck>();
  if (error === undefined && seq !== undefined) return undefined;
  const { description = 'an answer without a sequence', code = 500, err_code: errorCode } = error ?? {};
  return new JetStreamApiError(description, code, errorCode);
}
