import { randomUUID } from 'node:crypto';

import type {
  ConsumerName,
  RetryRecord,
  StoredRetry,
  WaitingStream,
  WaitingStreamState,
} from '../../core/driver/waiting-stream.js';
import { getWaitingSubject } from '../../core/options/service.js';
import { nsPerMs, systemClock } from '../../core/util/clock.js';
import { errorCodes } from './connection/error-codes.js';
import { takesLastRoom } from './streams/account-quota.js';
import { getMinAckFloor } from './ack-floor.js';
import { rawHeaders } from './connection/vendor-internals.js';
import { escapeName } from './escape-name.js';
import {
  configurationError,
  getServerTimeMs,
  hasErrorCode,
  JetStreamApiError,
  unlessMissing,
} from './connection/jetstream-api.js';
import type { ConsumerInfo, EventSelector, JetStreamApi, StoredEvent, StreamInfo } from './connection/jetstream-api.js';
import type { ResolvedJetStreamOptions } from './jetstream-options.js';
import { maxFillRatio } from './streams/own-stream-table.js';
import type { OwnStreams } from './streams/own-streams.js';
import { nakText } from './reading/jetstream-message.js';
import { scanStream } from './streams/scan-stream.js';
import { createOwnConfig } from './streams/stream-config.js';

/** Keeps records on `<service>:waiting.event.<stream>.<consumer>.<sequence>`, and points on `<service>:waiting.point`. */
export class JetStreamWaitingStream implements WaitingStream {
  private readonly prefix: string;
  private name = '';
  private createdAtMs = 0;
  private isOptional = false;
  /** At the last check, plus the records that were admitted since. */
  private usage = { bytes: 0, maxBytes: Infinity };
  private usageCheck: { readonly atMs: number; readonly done: Promise<void> } | undefined;
  private recreating: Promise<void> | undefined;
  /** By stream and consumer. */
  private readonly isOlderConsumer = new Map<string, boolean>();
  private readonly consumerRequests = new Map<string, Promise<ConsumerInfo>>();

  constructor(
    service: string,
    private readonly api: JetStreamApi,
    private readonly options: ResolvedJetStreamOptions,
    private readonly own: OwnStreams,
    private readonly withRetry: (subject: string, request: () => Promise<void>) => Promise<void>,
  ) {
    // A queue group may have any name, and one with dots could fall into a stream of events.
    this.prefix = getWaitingSubject(/^[\w:-]+$/.test(service) ? service : escapeName(service));
  }

  open(isOptional: boolean): Promise<void> {
    this.isOptional = isOptional;
    return this.withRetry(`${this.prefix}.>`, async () => {
      await this.ensure();
      const subject = `${this.prefix}.probe.${randomUUID()}`;
      await this.get({ last_by_subj: subject });
      await this.deleteRevision((await this.publish(subject, '')).seq);
    });
  }

  async read({ ack, timestampNs }: Pick<RetryRecord, 'ack' | 'timestampNs'>): Promise<StoredRetry | undefined> {
    const stored = parseRecord(await this.get({ last_by_subj: this.getSubject(ack) }));
    return stored?.record.timestampNs === timestampNs ? stored : undefined;
  }

  async predates({ ack, timestampNs }: Pick<RetryRecord, 'ack' | 'timestampNs'>): Promise<boolean> {
    if (timestampNs >= this.createdAtMs * nsPerMs) return false;
    const { stream, consumer } = parseAck(ack);
    const key = `${stream}.${consumer}`;
    const isOlder =
      this.isOlderConsumer.get(key) ??
      Date.parse((await this.api.consumerInfo(stream, consumer)).created) < this.createdAtMs;
    this.isOlderConsumer.set(key, isOlder);
    return isOlder;
  }

  async write(record: RetryRecord, previous: StoredRetry | undefined, header?: string): Promise<StoredRetry> {
    const [subject, text] = [this.getSubject(record.ack), JSON.stringify(record)];
    if (previous === undefined) await this.assertRoom(Buffer.byteLength(subject + text));
    const { seq } = await this.publish(subject, text, header);
    // A message that only `max_msgs_per_subject` has removed comes back after a crash of the server. A lower
    // revision means that the stream is new, and has given the previous one to another record.
    if (previous !== undefined && previous.revision < seq) await this.delete(previous);
    return toStored(seq, record);
  }

  async delete({ revision }: StoredRetry): Promise<void> {
    await this.deleteRevision(revision).catch(() => undefined);
  }

  async claim(id: string): Promise<boolean> {
    try {
      return (await this.publish(`${this.prefix}.point`, '', `Nats-Msg-Id: ${id}`)).duplicate !== true;
    } catch (error) {
      if (hasErrorCode(error, errorCodes.duplicateInProcess)) return false;
      throw error;
    }
  }

  async *list(after: number, matches: (record: RetryRecord) => boolean): ReturnType<WaitingStream['list']> {
    for await (const { records } of this.scan(after, (await this.find())?.state.last_seq ?? 0)) {
      const unacked = new Set(await this.omitAcked(records.filter(({ record }) => matches(record))));
      for (const stored of records) {
        const { revision, record } = stored;
        const isListed = unacked.has(stored) && (await this.read(record))?.revision === revision;
        yield isListed ? stored : { revision, record: undefined };
      }
    }
  }

  async inspect(consumer?: ConsumerName): Promise<WaitingStreamState | undefined> {
    if ((await this.find()) === undefined) return undefined;
    const filter = consumer === undefined ? `${this.prefix}.event.>` : this.getEventSubject(consumer, '*');
    // Past the last page, the response has the number of subjects without their names.
    const query = { subjects_filter: filter, offset: 2 ** 30 };
    type Response = StreamInfo & { readonly total?: number };
    const { created, state, total = 0 } = await this.api.request<Response>(`STREAM.INFO.${this.name}`, query);
    return { id: `${this.name} ${created}`, lastRevision: state.last_seq, count: total };
  }

  async *scan(after: number, upTo: number): ReturnType<WaitingStream['scan']> {
    const getNext = (seq: number): Promise<StoredEvent | undefined> =>
      this.get({ seq, next_by_subj: `${this.prefix}.event.>` });
    for await (const { sequence, events } of scanStream(getNext, after, upTo))
      yield { revision: sequence, records: events.flatMap((event) => parseRecord(event) ?? []) };
  }

  async readLast(consumer: ConsumerName, sequence?: number): Promise<StoredRetry | undefined> {
    return parseRecord(await this.get({ last_by_subj: this.getEventSubject(consumer, String(sequence ?? '*')) }));
  }

  async omitAcked<Stored extends StoredRetry>(records: readonly Stored[]): Promise<Stored[]> {
    const floors = new Map<string, number>();
    const unacked: Stored[] = [];
    for (const stored of records) {
      const key = stored.id.slice(0, stored.id.lastIndexOf('.'));
      if (!floors.has(key)) {
        const info = await unlessMissing(this.getConsumer(stored.record.ack));
        floors.set(key, info === undefined ? Infinity : getMinAckFloor(info));
      }
      if (stored.record.sequence > (floors.get(key) ?? 0)) unacked.push(stored);
    }
    return unacked;
  }

  async redeliver(stored: StoredRetry, deadLetterBy: string | undefined): Promise<boolean> {
    const { record, revision } = stored;
    const nowMs = getServerTimeMs(await this.getConsumer(record.ack));
    // The server also accepts a nak for an event that is running, which would then run twice.
    if (record.retryAt <= nowMs + dueSoonMs) return false;
    let due: StoredRetry;
    try {
      due = await this.write({ ...record, retryAt: nowMs, deadLetterBy }, stored, expectRevision(revision));
    } catch (error) {
      if (hasErrorCode(error, errorCodes.wrongLastSequence, errorCodes.wrongLastSequenceConstant)) return false;
      throw error;
    }
    try {
      await this.api.send(record.ack, nakText, 'a nak');
    } catch (error) {
      // An overdue record could not be retried again.
      await this.write(record, due, expectRevision(due.revision)).catch(() => undefined);
      throw error;
    }
    return true;
  }

  /** Concurrent calls share a request, since an operator may retry thousands of events at once. */
  private getConsumer(ack: string): Promise<ConsumerInfo> {
    const { stream, consumer } = parseAck(ack);
    const key = `${stream}.${consumer}`;
    const request =
      this.consumerRequests.get(key) ??
      this.api.consumerInfo(stream, consumer).finally(() => this.consumerRequests.delete(key));
    this.consumerRequests.set(key, request);
    return request;
  }

  private async find(): Promise<StreamInfo | undefined> {
    const found = await this.api.findStream(`${this.prefix}.>`);
    if (found !== undefined) this.name = found.config.name;
    return found;
  }

  private async ensure(): Promise<void> {
    const stream = await this.findOrCreate();
    const { name, subjects = [] } = stream.config;
    this.name = name;
    this.createdAtMs ||= Date.parse(stream.created);
    // A stream that also has other subjects holds events.
    const isDedicated = subjects.join() === `${this.prefix}.>`;
    const { max_bytes: maxBytes = -1 } = isDedicated ? await this.own.reconcile('waiting', stream.config) : {};
    this.usage = { bytes: stream.state.bytes, maxBytes: maxBytes > 0 ? maxBytes : Infinity };
  }

  private async findOrCreate(): Promise<StreamInfo> {
    const existing = await this.find();
    try {
      return existing ?? (await this.create());
    } catch (error) {
      // Another instance may just have created it, with other settings or in the room that was left.
      const found = await this.find();
      if (found === undefined) throw error;
      return found;
    }
  }

  private async create(): Promise<StreamInfo> {
    const { streamName, streams, stream: settings } = this.options;
    const config = createOwnConfig('waiting', streamName(this.prefix), [`${this.prefix}.>`], settings);
    const add = `add ${JSON.stringify(config)}`;
    if (streams === 'require') throw configurationError("streams: 'require' creates no stream for it", add);
    const replicas = config.num_replicas ?? this.own.replicas.getDefault();
    if (this.isOptional && (await takesLastRoom(this.api, { ...config, num_replicas: replicas }, settings.maxBytes))) {
      const reason = 'the account has room for only one more stream, which a published subject may need';
      throw configurationError(reason, `raise the account's limits, or ${add}`);
    }
    return this.own.create(config);
  }

  /** A full stream would drop its oldest records, so in a long outage no event would keep its count of failures. */
  private async assertRoom(bytes: number): Promise<void> {
    if (this.usage.maxBytes === Infinity) return;
    const nowMs = systemClock.nowMs();
    if (this.usageCheck === undefined || nowMs - this.usageCheck.atMs > usageCheckIntervalMs)
      this.usageCheck = { atMs: nowMs, done: this.readUsage() };
    await this.usageCheck.done;
    if (this.usage.bytes > this.usage.maxBytes * maxFillRatio)
      throw new JetStreamApiError(`the stream "${this.name}" is nearly full; raise its max_bytes`, 400);
    this.usage.bytes += bytes + recordOverheadBytes;
  }

  /** Keeps the estimate if the server does not respond, since the publish reports that. */
  private async readUsage(): Promise<void> {
    const stream = await this.api.streamInfo(this.name).catch(() => undefined);
    if (stream === undefined) return;
    const { max_bytes: maxBytes = -1 } = stream.config;
    this.usage = { bytes: stream.state.bytes, maxBytes: maxBytes > 0 ? maxBytes : Infinity };
  }

  private async publish(subject: string, text: string, header?: string): Promise<PubAck> {
    const headers = header === undefined ? undefined : rawHeaders(`NATS/1.0\r\n${header}\r\n\r\n`);
    const operation = `a publish to "${this.prefix}.>"`;
    const send = async (): Promise<PubAck> =>
      this.api.parse(await this.api.send(subject, text, operation, { headers }), operation) as PubAck;
    try {
      return await send();
    } catch (error) {
      // Only a service recreates a stream that was deleted.
      if (!(error instanceof JetStreamApiError && error.isNoResponders) || this.createdAtMs === 0) throw error;
      await (this.recreating ??= this.ensure().finally(() => (this.recreating = undefined)));
      return send();
    }
  }

  private get(selector: EventSelector): Promise<StoredEvent | undefined> {
    return unlessMissing(this.api.getEvent(this.name, selector));
  }

  private async deleteRevision(seq: number): Promise<void> {
    await this.api.request(`STREAM.MSG.DELETE.${this.name}`, { seq, no_erase: true });
  }

  private getSubject(ack: string): string {
    const { stream, consumer, sequence } = parseAck(ack);
    return this.getEventSubject({ stream, name: consumer }, sequence);
  }

  private getEventSubject({ stream, name }: ConsumerName, sequence: string): string {
    return `${this.prefix}.event.${stream}.${name}.${sequence}`;
  }
}

interface PubAck {
  readonly seq: number;
  readonly duplicate?: boolean;
}

const usageCheckIntervalMs = 1_000;

/** What the store adds to a message without headers. Source: nats-server 2.15.2 server/filestore.go (fileStoreMsgSize). */
const recordOverheadBytes = 30;

/** Allows for the difference between the clocks of an instance and the server. */
const dueSoonMs = 2_000;

function expectRevision(revision: number): string {
  return `Nats-Expected-Last-Subject-Sequence: ${revision}`;
}

/** See `AckSubject`, which reads the other tokens without allocating. */
function parseAck(ack: string): Record<'stream' | 'consumer' | 'deliveries' | 'sequence', string> {
  const tokens = ack.split('.');
  const [stream = '', consumer = '', deliveries = '', sequence = ''] = tokens.slice(tokens.length === 9 ? 2 : 4);
  return { stream, consumer, deliveries, sequence };
}

function toStored(revision: number, record: RetryRecord): StoredRetry {
  const { stream, consumer, sequence, deliveries } = parseAck(record.ack);
  return { id: `${stream}.${consumer}.${sequence}`, revision, record, deliveries: Number(deliveries) };
}

/** `undefined` for a record of another version, or anything else that a client has published there. */
function parseRecord(event: StoredEvent | undefined): StoredRetry | undefined {
  if (event === undefined) return undefined;
  try {
    const record = JSON.parse(Buffer.from(event.message.data ?? '', 'base64').toString()) as Record<string, unknown>;
    const { v, ack, subject, error, key = '', version = '', deadLetterBy = '' } = record;
    const { sequence, failures, since, retryAt } = record;
    const isValid =
      v === 1 &&
      [ack, subject, error, key, version, deadLetterBy].every((text) => typeof text === 'string') &&
      [sequence, failures, since, retryAt].every((count) => typeof count === 'number' && count >= 0 && count < 8e15) &&
      /^\$JS\.ACK(\.[^\s.*>]+){7,}$/.test(ack as string);
    return isValid ? toStored(event.message.seq, record as unknown as RetryRecord) : undefined;
  } catch {
    return undefined;
  }
}
