import { errorText } from '../../core/errors/describe.js';
import type { StanError } from '../../core/errors/base.js';
import { isPattern } from '../../core/options/subject-patterns.js';
import { AckSource } from './publishing/ack-source.js';
import { escapeName } from './escape-name.js';
import { findDifferences, toWarning } from './existing-stream.js';
import {
  holds,
  isForbidden,
  isOverlap,
  isAlreadyExists,
  isTooWide,
  JetStreamApiError,
  configurationError,
  unlessMissing,
} from './jetstream-api.js';
import type { JetStreamApi, StreamConfig } from './jetstream-api.js';
import { createSingleSubjectConfig, createStreamConfig } from './jetstream-options.js';
import type { ResolvedJetStreamOptions } from './jetstream-options.js';

/** No later attempt can mend it: there is no stream for the subject, and none is to be made. */
const noStreamStatus = 404;

/** Source: nats-server 2.15.2 server/errors.json (JSStreamInvalidConfigF). */
const invalidConfig = 10_052;

/** Where a migration from STAN stands, in the metadata of streams and consumers (`lib/migrate/endpoints/copied-stream.ts`). */
export const stageKey = 'nestjs-stan.stage';
/** The channel that a stream is a copy of, in its metadata. */
export const copiedChannelKey = 'nestjs-stan.channel';

/** The stream of a subject. */
export interface KnownStream {
  readonly name: string;
  /** Of its JetStream; empty for none, `undefined` if it is not known. */
  readonly domain: string | undefined;
  /** Whose answers to a publish count. */
  readonly acks: AckSource;
  /** The subject is then the only one with events of their own ids there. */
  readonly isNamedAfterSubject: boolean;
  /** A migration is copying the channel from STAN: other programs cannot write to the stream yet. */
  readonly isClosed: boolean;
  /** It has the events of another stream, and takes none itself. */
  readonly isMirror?: boolean;
}

/** A stream that was just found, or made. */
type FoundStream = Pick<KnownStream, 'name' | 'isClosed' | 'isMirror'>;

/** Which stream holds the events of a subject: looked up once per connection, and made if there is none. */
export class JetStreamStreams {
  private readonly found = new Map<string, KnownStream>();
  private readonly pendingLookups = new Map<string, Promise<KnownStream>>();
  /** What a second look at the subject of a stream has found. */
  private readonly rechecks = new WeakMap<KnownStream, Promise<KnownStream | undefined>>();
  /** The domain that acks name, once the server was asked for it. */
  private domain: { readonly name: string | undefined } | undefined;
  /** Streams that let events expire one by one. */
  private readonly expiring = new Set<string>();
  /** Whose settings were compared with the options. */
  private readonly compared = new Set<string>();

  constructor(
    private readonly api: JetStreamApi,
    private readonly options: ResolvedJetStreamOptions,
    private readonly onWarning: (error: StanError) => void,
  ) {}

  /** The subject's stream as far as it is known; `undefined` asks for {@link find}. */
  known(subject: string): KnownStream | undefined {
    return this.found.get(subject);
  }

  /** A new connection may lead to a server without it. */
  forgetAll(): void {
    this.found.clear();
    this.expiring.clear();
    this.domain = undefined;
  }

  forget(subject: string): void {
    this.found.delete(subject);
  }

  /**
   * Looks whether the subject still goes into the known stream, and forgets the stream if not. A publish does not show it if
   * another program listens to the subject. Resolves with the stream of the subject, if it has one.
   */
  async check(subject: string): Promise<StreamConfig | undefined> {
    const stream = await this.api.findStream(subject);
    if (stream?.config.name !== this.found.get(subject)?.name) this.forget(subject);
    return stream?.config;
  }

  /**
   * Somebody else has acked an event. Either the subject was moved to another stream: resolves with what is known by then.
   * Or that one has the subject, too, so the server is asked once. Never rejects.
   */
  recheck(stream: KnownStream, subject: string): Promise<KnownStream | undefined> {
    let looked = this.rechecks.get(stream);
    if (looked === undefined) {
      looked = this.lookUpAgain(stream, subject).catch(() => {
        this.rechecks.delete(stream);
        return undefined;
      });
      this.rechecks.set(stream, looked);
    }
    return looked;
  }

  /** Whether streams of other JetStreams may have the subject, too: refusals name no domain. */
  mayExistInOtherDomain(stream: KnownStream): boolean {
    return stream.domain !== '' || this.rechecks.has(stream);
  }

  /** The name of the subject's stream. Rejects with a `JetStreamApiError`. */
  async ensure(subject: string): Promise<string> {
    return (await this.find(subject)).name;
  }

  /** The subject's stream, which is made if there is none. Rejects with a `JetStreamApiError`. */
  find(subject: string): Promise<KnownStream> {
    const known = this.found.get(subject);
    if (known !== undefined) return Promise.resolve(known);
    let asked = this.pendingLookups.get(subject);
    if (asked === undefined) {
      asked = this.lookUp(subject).finally(() => this.pendingLookups.delete(subject));
      this.pendingLookups.set(subject, asked);
    }
    return asked;
  }

  /**
   * Why events published to a subject may be deleted before anybody has asked for it, as a sentence with the remedy. Makes
   * no stream. Rejects with a `JetStreamApiError`.
   */
  async whyNotKept(subject: string): Promise<string | undefined> {
    const stream = await this.api.findStream(subject);
    if (stream === undefined) {
      if (this.options.streams === 'create') return undefined;
      return `no stream holds "${subject}", where dead letters are to be kept: add it to one`;
    }
    const { name, retention = 'limits', max_msgs_per_subject: maxPerSubject = -1 } = stream.config;
    const reason =
      retention === 'limits'
        ? `keeps ${maxPerSubject} events of a subject`
        : `deletes events by its retention "${retention}"`;
    if (retention === 'limits' && maxPerSubject <= 0) return undefined;
    return (
      `the stream "${name}" ${reason}, so dead letters on "${subject}" would be lost: ` +
      'give them a stream of their own with retention "limits"'
    );
  }

  /** The stream that acks each message to a subject, or will once it is made. Rejects with a `JetStreamApiError`. */
  async findRespondingStream(subject: string): Promise<string | undefined> {
    const stream = await this.api.findStream(subject);
    if (stream === undefined) return this.options.declare.find((one) => holds(one, subject))?.name;
    return stream.config.no_ack === true ? undefined : stream.config.name;
  }

  /**
   * The same, once the stream lets events expire one by one. One that does not would ignore the limit. Rejects with a
   * `JetStreamApiError`.
   */
  async findExpiring(subject: string): Promise<KnownStream> {
    const stream = this.found.get(subject) ?? (await this.lookUp(subject, { allow_msg_ttl: true }));
    if (this.expiring.has(stream.name)) return stream;
    const { config } = await this.api.streamInfo(stream.name);
    if (config.allow_msg_ttl !== true) await this.allowTtl(config);
    this.expiring.add(stream.name);
    return stream;
  }

  /** The same as far as it is known. */
  knownExpiring(subject: string): KnownStream | undefined {
    const stream = this.found.get(subject);
    return stream !== undefined && this.expiring.has(stream.name) ? stream : undefined;
  }

  /** Remembers which stream has a subject. */
  remember(subject: string, { name, isClosed, isMirror = false }: FoundStream): KnownStream {
    const domain = this.domain === undefined ? this.api.likelyDomain : this.domain.name;
    const isNamedAfterSubject = name === this.options.streamName(subject);
    const known = { name, domain, isClosed, isMirror, isNamedAfterSubject, acks: new AckSource(name, domain) };
    this.found.set(subject, known);
    return known;
  }

  private async allowTtl(config: StreamConfig): Promise<void> {
    const { name } = config;
    if (this.options.streams === 'require') {
      throw configurationError(
        `the stream "${name}" ignores ttlMs, and streams: 'require' changes none`,
        'set its allow_msg_ttl',
      );
    }
    try {
      const { config: changed } = await this.api.updateStream({ ...config, allow_msg_ttl: true });
      if (changed.allow_msg_ttl === true) return;
    } catch (error) {
      // nats-server 2.11 takes it for new streams alone.
      if (!(error instanceof JetStreamApiError) || error.errorCode !== invalidConfig) throw error;
      const advice = 'upgrade the server to 2.12 or later, or make the stream again with allow_msg_ttl';
      throw configurationError(`the stream "${name}" ignores ttlMs, and cannot be changed: ${error.message}`, advice);
    }
    throw configurationError(
      'the server ignores ttlMs',
      'upgrade it to nats-server 2.11 or later, or leave the option out',
    );
  }

  /** `settings` are for a stream that has to be made. */
  private async lookUp(subject: string, settings?: Partial<StreamConfig>): Promise<KnownStream> {
    const found = await this.findOwner(subject);
    return this.remember(
      subject,
      found ?? (await this.create(subject, { ...createStreamConfig(this.options, subject), ...settings })),
    );
  }

  private async lookUpAgain(before: KnownStream, subject: string): Promise<KnownStream | undefined> {
    const domain = (this.domain ??= { name: await this.api.requestDomain() });
    const owner = await this.findOwner(subject);
    const isOwner = (one: KnownStream): boolean => one.name === owner?.name && one.domain === domain.name;
    if (owner === undefined || isOwner(before)) return undefined;
    const known = this.found.get(subject);
    return known !== undefined && isOwner(known) ? known : this.remember(subject, owner);
  }

  /** The stream that takes the events of the subject now. */
  private async findOwner(subject: string): Promise<FoundStream | undefined> {
    try {
      const stream = await this.api.findStream(subject);
      if (stream === undefined) return undefined;
      await this.compare(subject, stream.config);
      return { name: stream.config.name, isClosed: false };
    } catch (error) {
      if (!isForbidden(error)) throw error;
      // For a publisher the name is enough.
      const [name] = await this.api.streamNames(subject);
      return name === undefined ? undefined : { name, isClosed: false };
    }
  }

  /** Changes an existing stream as far as the options allow it, and tells what it does not have then. */
  private async compare(subject: string, config: StreamConfig): Promise<StreamConfig> {
    const { name } = config;
    if (this.compared.has(name)) return config;
    this.compared.add(name);
    const raises = findDifferences(this.options, subject, config).filter(({ isRaise }) => isRaise);
    let changed = config;
    let reason: string | undefined;
    if (this.options.existing === 'update' && raises.length > 0) {
      const changes = Object.assign({}, ...raises.map(({ change }) => change)) as Partial<StreamConfig>;
      try {
        changed = (await this.api.updateStream({ ...config, ...changes })).config;
      } catch (error) {
        reason = errorText(error);
      }
    }
    const left = findDifferences(this.options, subject, changed);
    if (left.length > 0) this.onWarning(toWarning(name, left, this.options, reason));
    return changed;
  }

  private async create(subject: string, config = createStreamConfig(this.options, subject)): Promise<FoundStream> {
    const { name } = config;
    if (isPattern(subject)) {
      const parts = await this.api.streamNames(subject);
      // Another handler, or another process, may just have made it.
      const made = parts.length === 0 ? undefined : await this.findOwner(subject);
      if (made !== undefined) return made;
      this.assertDeclared(subject, name, parts);
    }
    const named = await unlessMissing(this.api.streamInfo(name));
    if (named !== undefined) {
      if (holds(named.config, subject)) return { name, isClosed: false };
      // During a migration the stream has the name, but not the subject yet.
      if (named.config.metadata?.[stageKey] !== undefined) return { name, isClosed: true };
      if (named.config.mirror !== undefined) return { name, isClosed: true, isMirror: true };
      if (holds(await this.compare(subject, named.config), subject)) return { name, isClosed: false };
      const other =
        name === this.options.streamName(subject) ? 'name another stream by streamName' : 'declare another one';
      const advice = `add it there, or ${other} in jetstream()`;
      throw new JetStreamApiError(`the stream "${name}" does not have the subject "${subject}"`, noStreamStatus, 0, {
        advice,
      });
    }
    if (this.options.streams === 'require') {
      throw new JetStreamApiError(
        `no stream holds "${subject}", and streams: 'require' does not create one`,
        noStreamStatus,
      );
    }
    try {
      await this.api.createStream(config);
      this.compared.add(name);
    } catch (error) {
      const own = createSingleSubjectConfig(this.options, subject);
      // Some subjects of a declared stream have streams of their own already, and so has this one then.
      if (isOverlap(error) && name !== own.name && !isPattern(subject)) return this.create(subject, own);
      if (isTooWide(error))
        throw configurationError(errorText(error), 'declare patterns that begin with a name, such as "orders.>"');
      // Another process has just made it.
      if (!isAlreadyExists(error)) throw error;
    }
    return { name, isClosed: false };
  }

  /** No stream has all that fits a pattern, and none can be made. `parts` have some of it. */
  private assertDeclared(pattern: string, name: string, parts: readonly string[]): void {
    // The declared stream itself may lack some of them.
    if (parts.some((part) => part !== name)) {
      throw new JetStreamApiError(
        `"${pattern}" needs one stream that has all its subjects, and they are in "${parts.join('", "')}": handle each ` +
          'subject by its name, or move them into one stream',
        noStreamStatus,
      );
    }
    if (name !== this.options.streamName(pattern)) return;
    throw new JetStreamApiError(
      `no stream has all subjects of "${pattern}": declare one for services and publishers, as in ` +
        "jetstream({ declare: [{ name: 'orders', subjects: ['orders.>'] }] })",
      noStreamStatus,
    );
  }
}

/**
 * The name of the stream that holds the events of a subject. Whatever a stream name must not have, and the escape
 * character itself, becomes `_<hex>_`, so two subjects never share a name.
 */
export function toStreamName(subject: string): string {
  return escapeName(subject);
}
