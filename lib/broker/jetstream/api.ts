import { overlaps } from '../../core/options/subject-patterns.js';
import { nsPerMs } from '../../core/util/clock.js';
import type { BusMessage } from '../nats/bus.js';
import type { Consumer } from './consumer.js';
import type { ConsumerConfig } from './consumer-config.js';
import { changeHeaders, statusBlock } from './headers.js';
import type { HeaderBlock } from './headers.js';
import type { StoredMessage } from './message-log.js';
import { invalidJson, noMessageFound, RequestError, streamNotFound, unsupported } from './request-error.js';
import type { Stream, PurgeRequest } from './stream.js';
import { formatTimestamp } from './stream.js';
import type { SourceConfig, StreamConfig } from './stream-config.js';
import { resolveStreamConfig } from './stream-config.js';

export interface ApiHost {
  readonly streams: Map<string, Stream>;
  nowMs(): number;
  newId(): string;
  makeStream(config: StreamConfig): Stream;
  updateStream(stream: Stream, config: StreamConfig): void;
  removeStream(stream: Stream): void;
  /** Sends a raw reply. */
  send(subject: string, headers: HeaderBlock, data?: Buffer): void;
}

/** `tokens` are the subject tokens after the operation name. */
interface Request {
  readonly tokens: readonly string[];
  readonly body: string;
  readonly reply: string;
}

type RequestHandler = (request: Request) => object | undefined;

interface Page {
  readonly offset?: number;
}

interface MessageRequest {
  readonly seq?: number;
  readonly next_by_subj?: string;
  readonly last_by_subj?: string;
}

export const apiPrefix = '$JS.API.';
const typePrefix = 'io.nats.jetstream.api.v1.';
const namesPerPage = 1_024;
const itemsPerPage = 256;

/** Handles requests to `$JS.API.>`. Source: nats-server 2.15.2 server/jetstream_api.go. */
export class JetStreamApi {
  /** Longer names come first, because some names are prefixes of others. */
  private readonly requests: readonly (readonly [name: string, type: string, handler: RequestHandler])[] = [
    ['STREAM.CREATE', 'stream_create', (request) => this.createStream(request)],
    ['STREAM.UPDATE', 'stream_update', (request) => this.updateStream(request)],
    ['STREAM.NAMES', 'stream_names', (request) => this.listStreams(request, 'names')],
    ['STREAM.LIST', 'stream_list', (request) => this.listStreams(request, 'infos')],
    ['STREAM.INFO', 'stream_info', (request) => this.describeStream(request)],
    ['STREAM.DELETE', 'stream_delete', (request) => this.deleteStream(request)],
    ['STREAM.PURGE', 'stream_purge', (request) => this.purge(request)],
    ['STREAM.MSG.GET', 'stream_msg_get', (request) => this.getMessage(request)],
    ['STREAM.MSG.DELETE', 'stream_msg_delete', (request) => this.deleteMessage(request)],
    ['CONSUMER.CREATE', 'consumer_create', (request) => this.createConsumer(request)],
    ['CONSUMER.DURABLE.CREATE', 'consumer_create', (request) => this.createConsumer(request)],
    ['CONSUMER.NAMES', 'consumer_names', (request) => this.listConsumers(request, 'names')],
    ['CONSUMER.LIST', 'consumer_list', (request) => this.listConsumers(request, 'infos')],
    ['CONSUMER.INFO', 'consumer_info', (request) => this.getConsumer(request).info],
    ['CONSUMER.DELETE', 'consumer_delete', (request) => this.deleteConsumer(request)],
    ['CONSUMER.PAUSE', 'consumer_pause', (request) => this.pauseConsumer(request)],
    ['CONSUMER.RESET', 'consumer_reset', (request) => this.resetConsumer(request)],
    ['CONSUMER.UNPIN', 'consumer_unpin', (request) => this.unpinConsumer(request)],
    ['CONSUMER.MSG.NEXT', '', (request) => this.pull(request)],
    ['DIRECT.GET', '', (request) => this.getDirectly(request)],
    ['INFO', 'account_info', () => this.account],
  ];

  constructor(private readonly host: ApiHost) {}

  /** An unsupported request gets an error response that says so. */
  receive({ subject, reply = '', payload, headerBytes }: BusMessage): void {
    const path = subject.slice(apiPrefix.length);
    const found = this.requests.find(([name]) => path === name || path.startsWith(`${name}.`));
    const [name = path, type = 'error'] = found ?? [];
    let response: object | undefined;
    try {
      if (found === undefined) throw unsupported(`requests to ${apiPrefix}${path}`);
      const tokens = path.slice(name.length + 1).split('.');
      response = found[2]({ tokens, body: Buffer.from(payload).toString('utf8', headerBytes), reply });
    } catch (error) {
      if (!(error instanceof RequestError)) throw error;
      response = { error: error.apiError };
    }
    if (response === undefined || reply === '') return;
    this.host.send(
      reply,
      Buffer.alloc(0),
      Buffer.from(JSON.stringify({ type: `${typePrefix}${type}_response`, ...response })),
    );
  }

  private get account(): object {
    const streams = [...this.host.streams.values()];
    const used = { memory: 0, storage: streams.reduce((sum, { state }) => sum + state.bytes, 0) };
    const consumers = streams.reduce((sum, stream) => sum + stream.consumers.size, 0);
    const unlimited = { max_memory: -1, max_storage: -1, max_streams: -1, max_consumers: -1, max_ack_pending: -1 };
    return { ...used, streams: streams.length, consumers, limits: unlimited, api: { total: 0, errors: 0 } };
  }

  private createStream({ tokens: [name = ''], body }: Request): object {
    const { streams } = this.host;
    const config = this.parseStreamConfig(name, body);
    const known = streams.get(name);
    if (known !== undefined) {
      if (JSON.stringify(Object.entries(known.config).sort()) !== JSON.stringify(Object.entries(config).sort()))
        throw new RequestError(400, 10_058, 'stream name already in use with a different configuration');
      return known.info();
    }
    return { ...this.host.makeStream(config).info(), did_create: true };
  }

  private updateStream({ tokens: [name = ''], body }: Request): object {
    const stream = this.getStream(name);
    this.host.updateStream(stream, this.parseStreamConfig(name, body));
    return stream.info();
  }

  private parseStreamConfig(name: string, body: string): StreamConfig {
    const given = read<Partial<StreamConfig>>(body);
    if (given.name !== undefined && given.name !== name)
      throw new RequestError(400, 10_056, 'stream name in subject does not match request');
    const config = resolveStreamConfig(given);
    this.assertNoOverlap(config);
    this.assertNoCycle(config);
    return config;
  }

  private assertNoOverlap({ name, subjects = [] }: StreamConfig): void {
    const isTaken = [...this.host.streams.values()].some(
      ({ config }) =>
        config.name !== name && (config.subjects ?? []).some((taken) => subjects.some((one) => overlaps(taken, one))),
    );
    if (isTaken) throw new RequestError(400, 10_065, 'subjects overlap with an existing stream');
  }

  /** Streams that source from each other would copy forever. */
  private assertNoCycle(config: StreamConfig): void {
    const seen = new Set<string>();
    const visit = (names: readonly SourceConfig[]): void => {
      for (const { name } of names) {
        if (name === config.name) throw new RequestError(500, 10_052, 'detected cycle');
        if (seen.has(name)) continue;
        seen.add(name);
        visit(listOrigins(this.host.streams.get(name)?.config));
      }
    };
    visit(listOrigins(config));
  }

  private listStreams({ body }: Request, what: 'names' | 'infos'): object {
    const { subject, ...page } = read<Page & { readonly subject?: string }>(body);
    const streams = [...this.host.streams.values()]
      .filter(({ config }) => subject === undefined || (config.subjects ?? []).some((one) => overlaps(one, subject)))
      .sort((one, other) => (one.name < other.name ? -1 : 1));
    if (what === 'names') return paged('streams', streams, page, namesPerPage, ({ name }) => name);
    return paged('streams', streams, page, itemsPerPage, (stream) => stream.info());
  }

  private describeStream({ tokens: [name = ''], body }: Request): object {
    return this.getStream(name).info(read<{ readonly subjects_filter?: string }>(body).subjects_filter);
  }

  private deleteStream({ tokens: [name = ''] }: Request): object {
    this.host.removeStream(this.getStream(name));
    return { success: true };
  }

  private purge({ tokens: [name = ''], body }: Request): object {
    const stream = this.getStream(name);
    const request = read<PurgeRequest>(body);
    if (stream.config.deny_purge || stream.config.sealed)
      throw new RequestError(500, 10_110, 'stream purge not permitted');
    if ((request.seq ?? 0) > 0 && (request.keep ?? 0) > 0) throw new RequestError(400, 10_003, 'bad request');
    return { success: true, purged: stream.purge(request) };
  }

  private getMessage({ tokens: [name = ''], body }: Request): object {
    const message = findMessage(this.getStream(name), read(body));
    if (message === undefined) throw noMessageFound();
    const { subject, sequence: seq, headers, data } = message;
    return {
      message: {
        subject,
        seq,
        ...(headers.length > 0 && { hdrs: headers.toString('base64') }),
        ...(data.length > 0 && { data: data.toString('base64') }),
        time: formatTimestamp(message),
      },
    };
  }

  private deleteMessage({ tokens: [name = ''], body }: Request): object {
    const stream = this.getStream(name);
    const { seq = 0 } = read<MessageRequest>(body);
    if (stream.config.deny_delete || stream.config.sealed)
      throw new RequestError(500, 10_057, 'message delete not permitted');
    if (!stream.remove(seq)) throw new RequestError(400, 10_043, `sequence ${seq} not found`);
    return { success: true };
  }

  /** A filter in the subject must match the configuration, because permissions can be granted per filter. */
  private createConsumer({ tokens: [stream = '', name, ...filter], body }: Request): object {
    const { config, action = '' } = read<{ readonly config?: Partial<ConsumerConfig>; readonly action?: string }>(body);
    if (config === undefined) throw new RequestError(400, 10_078, 'consumer config required');
    const { durable_name: durable, name: given = durable, filter_subject: own = '' } = config;
    if (durable !== undefined && given !== durable)
      throw new RequestError(400, 10_132, 'Consumer Durable and Name have to be equal if both are provided');
    if (name !== undefined && given !== undefined && name !== given)
      throw new RequestError(400, 10_017, 'consumer name in subject does not match durable name in request');
    if (filter.length > 0 && filter.join('.') !== own)
      throw new RequestError(400, 10_131, 'Consumer create request did not match filtered subject from create subject');
    return this.getStream(stream).put(config, name ?? given ?? this.host.newId(), action).info;
  }

  private listConsumers({ tokens: [stream = ''], body }: Request, what: 'names' | 'infos'): object {
    const consumers = [...this.getStream(stream).consumers.values()].sort((one, other) =>
      one.name < other.name ? -1 : 1,
    );
    if (what === 'names') return paged('consumers', consumers, read(body), namesPerPage, ({ name }) => name);
    return paged('consumers', consumers, read(body), itemsPerPage, ({ info }) => info);
  }

  private deleteConsumer({ tokens: [stream = '', name = ''] }: Request): object {
    this.getStream(stream).removeConsumer(name);
    return { success: true };
  }

  private pauseConsumer(request: Request): object {
    const consumer = this.getConsumer(request);
    const { pause_until: until } = read<{ readonly pause_until?: string }>(request.body);
    const leftMs = until === undefined ? 0 : Date.parse(until) - this.host.nowMs();
    consumer.pauseUntil(until);
    return { paused: leftMs > 0, ...(leftMs > 0 && { pause_until: until, pause_remaining: leftMs * nsPerMs }) };
  }

  private resetConsumer(request: Request): object {
    const consumer = this.getConsumer(request);
    const sequence = consumer.reset(read<MessageRequest>(request.body).seq ?? 0);
    return { ...consumer.info, reset_seq: sequence };
  }

  private unpinConsumer(request: Request): object {
    const consumer = this.getConsumer(request);
    const { group = '' } = read<{ readonly group?: string }>(request.body);
    if (consumer.config.priority_groups?.includes(group) !== true)
      throw new RequestError(400, 10_160, 'Provided priority group does not exist for this consumer');
    consumer.unpin();
    return {};
  }

  /** On a real server each consumer has its own subscription, so a pull from a missing consumer has no responders. */
  private pull({ tokens: [stream = '', name = ''], body, reply }: Request): undefined {
    const consumer = this.host.streams.get(stream)?.consumers.get(name);
    if (consumer === undefined) this.host.send(reply, statusBlock('503'));
    else consumer.pull(reply, body);
  }

  private getDirectly({ tokens: [name = '', ...subject], body, reply }: Request): undefined {
    const stream = this.host.streams.get(name);
    if (stream?.config.allow_direct !== true) {
      this.host.send(reply, statusBlock('503'));
      return;
    }
    const request = subject.length > 0 ? { last_by_subj: subject.join('.') } : read<MessageRequest>(body);
    const message = 'batch' in request || 'multi_last' in request ? undefined : findMessage(stream, request);
    if (message === undefined) {
      const isBatch = 'batch' in request || 'multi_last' in request;
      this.host.send(reply, statusBlock(isBatch ? '408 Batches need a real nats-server' : '404 Message Not Found'));
      return;
    }
    const metadata = {
      'Nats-Stream': name,
      'Nats-Subject': message.subject,
      'Nats-Sequence': String(message.sequence),
      'Nats-Time-Stamp': formatTimestamp(message),
    };
    this.host.send(
      reply,
      changeHeaders(message.headers, () => false, metadata),
      message.data,
    );
  }

  private getStream(name: string): Stream {
    const stream = this.host.streams.get(name);
    if (stream === undefined) throw streamNotFound();
    return stream;
  }

  private getConsumer({ tokens: [stream = '', name = ''] }: Request): Consumer {
    return this.getStream(stream).consumer(name);
  }
}

function listOrigins(config: StreamConfig | undefined): readonly SourceConfig[] {
  const { mirror, sources = [] } = config ?? {};
  return mirror === undefined ? sources : [mirror];
}

function findMessage(stream: Stream, request: MessageRequest): StoredMessage | undefined {
  const { seq = 0, last_by_subj: last, next_by_subj: next } = request;
  if (last !== undefined) return stream.last(last);
  return next === undefined ? stream.get(seq) : stream.next(seq, next);
}

/** @throws RequestError */
function read<Body extends object>(body: string): Body {
  if (body.trim() === '') return {} as Body;
  try {
    return JSON.parse(body) as Body;
  } catch (error) {
    throw invalidJson((error as Error).message);
  }
}

function paged<Item>(
  name: string,
  items: readonly Item[],
  { offset = 0 }: Page,
  limit: number,
  show: (item: Item) => unknown,
): object {
  return { total: items.length, offset, limit, [name]: items.slice(offset, offset + limit).map(show) };
}
