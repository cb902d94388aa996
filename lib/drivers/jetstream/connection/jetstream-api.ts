import { errorText } from '../../../core/errors/describe.js';
import { covers } from '../../../core/options/subject-patterns.js';
import { classifyApiError } from './api-errors.js';
import type { ApiErrorClass } from './api-errors.js';
import { errorCodes } from './error-codes.js';
import type { NatsConnection, NatsMessage } from './vendor-internals.js';
import { escapeName } from '../escape-name.js';
import type {
  ConsumerConfig,
  ConsumerInfo,
  EventSelector,
  StoredEvent,
  StreamConfig,
  StreamInfo,
} from './jetstream-types.js';

export type * from './jetstream-types.js';

/** A JetStream API request failed. */
export class JetStreamApiError extends Error {
  /** Overrides the advice that follows from the error code. */
  private readonly advice: string | undefined;

  constructor(
    message: string,
    /** An HTTP-like status; 503 if JetStream is unavailable or does not respond. */
    readonly status: number,
    /** JetStream's own code; 0 if there is none. */
    readonly errorCode = 0,
    { advice, ...options }: ErrorOptions & { readonly advice?: string } = {},
  ) {
    super(message, options);
    this.advice = advice;
  }

  get classification(): ApiErrorClass {
    const response = classifyApiError(this.errorCode, this.status, this.message);
    return this.advice === undefined ? response : { ...response, advice: this.advice };
  }

  /** True if no response arrived in time. The request may still have been executed. */
  get isTimeout(): boolean {
    return hasName(this.cause, 'TimeoutError');
  }

  get isNoResponders(): boolean {
    return isNoResponders(this.cause);
  }

  /** Whether a retry may succeed without any change to the configuration. */
  get isTransient(): boolean {
    return this.classification.kind === 'transient';
  }
}

/** A permanent error that the user can fix as `advice` says. */
export function configurationError(message: string, advice: string): JetStreamApiError {
  return new JetStreamApiError(message, 400, 0, { advice });
}

const forbidden = 403;

/**
 * A clustered server waits up to 4 s for its peers before it returns a list. Source: nats-server 2.15.2
 * server/jetstream_cluster.go.
 */
const listTimeoutMs = 6_000;

/** The response grows with every subject. */
const maxListedSubjects = 1_000;

/** Without a subscriber, the server replies "no responders" immediately. */
const listenerTimeoutMs = 250;

const permissionAdvice = "add it to the user's permissions to publish";

/** The client wraps some of its errors in a `RequestError`. Source: @nats-io/nats-core 3.3.1 lib/errors.js. */
function hasName(error: unknown, name: string): boolean {
  return error instanceof Error && (error.name === name || hasName(error.cause, name));
}

/** For an error of the client's `request()`: the subject has no subscriber. */
export const isNoResponders = (error: unknown): boolean => hasName(error, 'NoResponders');

export const isMissing = (error: unknown): boolean =>
  error instanceof JetStreamApiError && error.classification.kind === 'missing';

/** Resolves with `undefined` instead of rejecting if the server reports "not found". */
export async function unlessMissing<Found>(pending: Promise<Found>): Promise<Found | undefined> {
  try {
    return await pending;
  } catch (error) {
    if (isMissing(error)) return undefined;
    throw error;
  }
}
export const isAlreadyExists = (error: unknown): boolean =>
  error instanceof JetStreamApiError && error.classification.kind === 'exists';
export function hasErrorCode(error: unknown, ...codes: number[]): boolean {
  return error instanceof JetStreamApiError && codes.includes(error.errorCode);
}

/** The stream exists, but does not have the event. */
export const isMissingEvent = (error: unknown): boolean => hasErrorCode(error, errorCodes.noMessageFound);
/** Another stream has some of the subjects. */
export const isOverlap = (error: unknown): boolean => hasErrorCode(error, errorCodes.subjectOverlap);
/**
 * The stream's subjects would include the server's own, which is only allowed with `no_ack`.
 * Source: nats-server 2.15.2 server/stream.go (checkStreamCfg).
 */
export const isTooWide = (error: unknown): boolean =>
  error instanceof JetStreamApiError &&
  error.errorCode === errorCodes.invalidStreamConfig &&
  error.message.includes('no-ack');
/** The user lacks the permission for the request. */
export const isForbidden = (error: unknown): boolean =>
  error instanceof JetStreamApiError && hasName(error.cause, 'PermissionViolationError');

/**
 * Parses a message as a JSON object; `undefined` for anything else. Any client can publish to an inbox or an advisory
 * subject, and an exception in a callback would close our connection.
 */
export function parseJsonObject<Content extends object>(message: NatsMessage): Content | undefined {
  try {
    const content: unknown = message.json();
    return typeof content === 'object' && content !== null ? (content as Content) : undefined;
  } catch {
    return undefined;
  }
}

/** Whether one of a stream's subjects equals or covers `subject`, which may be a pattern. */
export function holds({ subjects = [] }: Pick<StreamConfig, 'subjects'>, subject: string): boolean {
  return subjects.some((pattern) => covers(pattern, subject));
}

/** The server's clock at the time of a response. Use it for every time that the server interprets or has written. */
export function getServerTimeMs({ ts }: { readonly ts?: string | undefined }): number {
  return ts === undefined ? Date.now() : Date.parse(ts);
}

export function decodeHeaders({ message }: StoredEvent): string {
  return Buffer.from(message.hdrs ?? '', 'base64').toString('utf8');
}

/** Whether a consumer has undelivered or unacked events. */
export function hasEvents({ num_pending: unsent, num_ack_pending: unacked }: ConsumerInfo): boolean {
  return unsent + unacked > 0;
}

/**
 * Whether leaders have sent these responses. During an election a replica may respond with an old state, and a replica
 * that is still starting reports an empty consumer without `cluster`.
 * Source: nats-server 2.15.2 server/jetstream_api.go (jsStreamInfoRequest, jsConsumerInfoRequest).
 */
export function hasLeader(stream: Pick<StreamInfo, 'config' | 'cluster'>, consumer: ConsumerInfo | undefined): boolean {
  if (stream.cluster !== undefined && !stream.cluster.leader) return false;
  if (consumer === undefined) return true;
  return consumer.cluster === undefined ? (stream.config.num_replicas ?? 1) <= 1 : Boolean(consumer.cluster.leader);
}

export interface ListPage<Item> {
  readonly items: readonly Item[];
  /** The names of the items that exist, but whose servers are down or do not respond. */
  readonly missing: readonly string[];
}

interface Reply {
  readonly error?: { readonly code?: number; readonly err_code?: number; readonly description?: string };
}

/** The JetStream API requests that this driver uses, as JSON over the core connection. */
export class JetStreamApi {
  readonly prefix: string;

  constructor(
    private readonly connection: () => NatsConnection,
    private readonly timeoutMs: number,
    private readonly domain: string | undefined,
  ) {
    this.prefix = domain === undefined ? '$JS.API' : `$JS.${domain}.API`;
  }

  withTimeout(timeoutMs: number): JetStreamApi {
    return new JetStreamApi(this.connection, timeoutMs, this.domain);
  }

  /** The subject for pull requests. */
  nextSubject(stream: string, consumer: string): string {
    return `${this.prefix}.CONSUMER.MSG.NEXT.${stream}.${consumer}`;
  }

  /**
   * The best guess of the domain in acks; empty for none. The option `domain` may instead be the prefix under which
   * another account's JetStream was imported.
   */
  get likelyDomain(): string {
    return this.domain ?? (this.connection().info as { readonly domain?: string } | undefined)?.domain ?? '';
  }

  /** The domain according to the server; `undefined` if the user lacks the permission. */
  async requestDomain(): Promise<string | undefined> {
    try {
      return (await this.request<{ readonly domain?: string }>('INFO')).domain ?? '';
    } catch (error) {
      if (isForbidden(error)) return undefined;
      throw error;
    }
  }

  async findStreamName(subject: string): Promise<string | undefined> {
    return (await this.findStream(subject))?.config.name;
  }

  /** The stream that stores a subject. */
  async findStream(subject: string): Promise<StreamInfo | undefined> {
    for (const name of await this.streamNames(subject)) {
      try {
        const info = await this.streamInfo(name);
        if (holds(info.config, subject)) return info;
      } catch (error) {
        // The stream was just deleted.
        if (!isMissing(error)) throw error;
      }
    }
    return undefined;
  }

  /**
   * The streams that may store a subject. In a cluster this includes a stream without subjects, such as a mirror, whose
   * name equals the subject.
   */
  async streamNames(subject: string): Promise<readonly string[]> {
    return (await this.request<{ streams?: readonly string[] | null }>('STREAM.NAMES', { subject })).streams ?? [];
  }

  allStreamNames(): Promise<readonly string[]> {
    return this.allNames('STREAM.NAMES', 'streams');
  }

  consumerNames(stream: string): Promise<readonly string[]> {
    return this.allNames(`CONSUMER.NAMES.${stream}`, 'consumers');
  }

  /**
   * The subjects of stored events that a stream has stopped listening to. Empty for a stream with a mirror, sources or
   * a subject transform; `>` if there are too many subjects to list.
   */
  async formerSubjects(stream: string): Promise<readonly string[]> {
    const { config, state } = await this.streamInfo(stream);
    const { mirror, sources, subject_transform: renamed, subjects: [subject = '', another] = [] } = config;
    if (mirror !== undefined || sources !== undefined || renamed !== undefined) return [];
    const { num_subjects: count = 0 } = state;
    // This package names a stream after its only subject.
    const isOwn = another === undefined && stream === escapeName(subject);
    if (count <= (isOwn ? 1 : 0)) return [];
    if (count > maxListedSubjects) return ['>'];
    type Response = { readonly state: { readonly subjects?: object } };
    const response = await this.request<Response>(`STREAM.INFO.${stream}`, { subjects_filter: '>' });
    return Object.keys(response.state.subjects ?? {}).filter((name) => !holds(config, name));
  }

  /** Whether a stream has events of a subject, which may be a pattern. */
  async hasEvents(stream: string, subject: string): Promise<boolean> {
    const operation = { subjects_filter: subject };
    const { state } = await this.request<{ readonly state: { readonly subjects?: Readonly<Record<string, number>> } }>(
      `STREAM.INFO.${stream}`,
      operation,
    );
    return Object.keys(state.subjects ?? {}).length > 0;
  }

  streamInfo(stream: string): Promise<StreamInfo> {
    return this.request(`STREAM.INFO.${stream}`);
  }

  /** Unlike a direct get, this request is served by the stream's leader, so it never misses an acked event. */
  getEvent(stream: string, selector: EventSelector): Promise<StoredEvent> {
    return this.request(`STREAM.MSG.GET.${stream}`, selector);
  }

  listStreams(): AsyncGenerator<ListPage<StreamInfo>, void, undefined> {
    return this.list('STREAM.LIST', 'streams', ({ config }) => config.name);
  }

  listConsumers(stream: string): AsyncGenerator<ListPage<ConsumerInfo>, void, undefined> {
    // An offline consumer is listed with its configuration only.
    const getName = ({ name, config }: ConsumerInfo): string => (name === '' ? (config.name ?? '') : name);
    return this.list(`CONSUMER.LIST.${stream}`, 'consumers', getName);
  }

  createStream(config: StreamConfig): Promise<StreamInfo> {
    return this.request(`STREAM.CREATE.${config.name}`, config);
  }

  /** Needs the whole configuration: omitted settings are reset to their defaults. */
  updateStream(config: StreamConfig): Promise<StreamInfo> {
    return this.request(`STREAM.UPDATE.${config.name}`, config);
  }

  /** Deletes the events that match `filter`; with `seq`, only those before that sequence. */
  purgeStream(stream: string, options: { filter: string; seq?: number }): Promise<{ readonly purged?: number }> {
    return this.request(`STREAM.PURGE.${stream}`, options);
  }

  deleteStream(stream: string): Promise<unknown> {
    return this.request(`STREAM.DELETE.${stream}`);
  }

  consumerInfo(stream: string, consumer: string): Promise<ConsumerInfo> {
    return this.request(`CONSUMER.INFO.${stream}.${consumer}`);
  }

  /** `create` fails if the consumer exists with another configuration; `update` fails if it does not exist. */
  putConsumer(stream: string, config: ConsumerConfig, action: 'create' | 'update'): Promise<ConsumerInfo> {
    const { durable_name: name, filter_subject: filter } = config;
    return this.request(`CONSUMER.CREATE.${stream}.${name}.${filter}`, {
      stream_name: stream,
      config: { ...config, name },
      action,
    });
  }

  deleteConsumer(stream: string, consumer: string): Promise<unknown> {
    return this.request(`CONSUMER.DELETE.${stream}.${consumer}`);
  }

  /** Lets the server pin another client of a priority group. */
  unpinConsumer(stream: string, consumer: string, group: string): Promise<unknown> {
    return this.request(`CONSUMER.UNPIN.${stream}.${consumer}`, { group });
  }

  /** Pauses a consumer until a time on the server's clock, or resumes it if `until` is undefined. */
  async pauseConsumer(stream: string, consumer: string, until: Date | undefined): Promise<void> {
    const operation = until === undefined ? {} : { pause_until: until.toISOString() };
    try {
      await this.request(`CONSUMER.PAUSE.${stream}.${consumer}`, operation);
    } catch (cause) {
      if (!(cause instanceof JetStreamApiError && cause.isTimeout)) throw cause;
      const advice =
        'only nats-server 2.11 and later can pause a consumer; on an older server, give the service the option control';
      throw new JetStreamApiError(`${cause.message}; ${advice}`, cause.status, 0, { cause });
    }
  }

  /** Whether a subject has a subscriber; `undefined` if the user may not publish to it. */
  async hasListener(subject: string): Promise<boolean | undefined> {
    try {
      await this.connection().request(subject, '', { timeout: listenerTimeoutMs });
      return true;
    } catch (error) {
      // A timeout means that a subscriber exists and does not reply.
      if (hasName(error, 'TimeoutError')) return true;
      return isNoResponders(error) ? false : undefined;
    }
  }

  private async allNames<Key extends string>(operation: string, key: Key): Promise<readonly string[]> {
    type Response = { readonly [name in Key]?: readonly string[] | null } & { readonly total?: number };
    const names: string[] = [];
    for (;;) {
      const response = await this.request<Response>(operation, { offset: names.length });
      const page = response[key] ?? [];
      names.push(...page);
      if (page.length === 0 || names.length >= (response.total ?? 0)) return names;
    }
  }

  private async *list<Item, Key extends string>(
    operation: string,
    key: Key,
    getName: (item: Item) => string,
  ): AsyncGenerator<ListPage<Item>, void, undefined> {
    type Response = { readonly [name in Key]?: readonly Item[] | null } & {
      readonly missing?: readonly string[];
      readonly total?: number;
      readonly limit?: number;
    };
    for (let offset = 0; ;) {
      const timeoutMs = Math.max(this.timeoutMs, listTimeoutMs);
      const response = await this.request<Response>(operation, { offset }, timeoutMs);
      const { missing = [], total = 0, limit = 0 } = response;
      // Some missing items also appear as empty entries.
      yield { items: (response[key] ?? []).filter((item) => !missing.includes(getName(item))), missing };
      offset += limit;
      if (limit === 0 || offset >= total) return;
    }
  }

  /** Sends a request to a subject below the API prefix. Rejects with a `JetStreamApiError`. */
  async request<Response>(subject: string, body?: unknown, timeoutMs = this.timeoutMs): Promise<Response> {
    const payload = body === undefined ? '' : JSON.stringify(body);
    const operation = subject.split('.', 2).join('.');
    const message = await this.send(`${this.prefix}.${subject}`, payload, operation, { timeoutMs });
    return this.parse(message, operation) as Response;
  }

  /** Sends a request to any subject. `operation` names it in a `JetStreamApiError`. */
  async send(
    subject: string,
    payload: string | Uint8Array,
    operation: string,
    { timeoutMs = this.timeoutMs, headers }: { timeoutMs?: number; headers?: NatsMessage['headers'] } = {},
  ): Promise<NatsMessage> {
    try {
      return await this.connection().request(subject, payload, {
        timeout: timeoutMs,
        ...(headers !== undefined && { headers }),
      });
    } catch (cause) {
      const reason = errorText(cause);
      if (hasName(cause, 'PermissionViolationError'))
        throw new JetStreamApiError(`${reason}; ${permissionAdvice}`, forbidden, 0, { cause });
      throw new JetStreamApiError(`no response to ${operation}: ${reason}`, 503, 0, { cause });
    }
  }

  /** @throws JetStreamApiError if the response is an error */
  parse(message: NatsMessage, operation: string): unknown {
    const response = parseJsonObject<Reply>(message);
    if (response === undefined)
      throw new JetStreamApiError(
        `the response to ${operation} is not from JetStream: another client also replies on that subject`,
        503,
      );
    const { error } = response;
    if (error === undefined) return response;
    throw new JetStreamApiError(error.description ?? 'refused', error.code ?? 500, error.err_code);
  }
}
