import type { ChannelPurpose } from '../../../core/driver/driver.js';
import { errorText } from '../../../core/errors/describe.js';
import { isPattern } from '../../../core/options/subject-patterns.js';
import { errorCodes } from '../connection/error-codes.js';
import { changeStream } from './change-stream.js';
import type { StreamChangeHost } from './change-stream.js';
import { hasForeignSources } from './delayed-subjects.js';
import { escapeName } from '../escape-name.js';
import { findDifferences, toWarning } from './existing-stream.js';
import type { StreamDifference } from './existing-stream.js';
import {
  configurationError,
  holds,
  isAlreadyExists,
  isForbidden,
  isOverlap,
  isTooWide,
  JetStreamApiError,
  unlessMissing,
} from '../connection/jetstream-api.js';
import type { JetStreamApi, StreamConfig } from '../connection/jetstream-api.js';
import type { ResolvedJetStreamOptions } from '../jetstream-options.js';
import type { OwnStreams } from './own-streams.js';
import { AckSource } from './ack-source.js';
import type { PubAck } from './ack-source.js';
import type { SubjectMappings } from './subject-mappings.js';
import { maxCachedSubjects, StreamCache } from './stream-cache.js';
import type { KnownStream } from './stream-cache.js';
import { createSingleSubjectConfig, createStreamConfig, findDeclared, getPurpose } from './stream-config.js';

export type { KnownStream } from './stream-cache.js';

/** A permanent error: the subject has no stream, and none may be created. */
const noStreamStatus = 404;

/** The metadata key, on streams and consumers, for the stage of a migration from STAN. */
export const stageKey = 'nestjs-stan.stage';
/** The metadata key for the STAN channel that a stream was copied from. */
export const copiedChannelKey = 'nestjs-stan.channel';
/** The metadata key for the last copied sequence, set once the stream accepts publishers. */
export const copiedToKey = 'nestjs-stan.copied-to';

/** The result of a lookup; a `StreamConfig` is one. */
interface FoundStream extends Partial<Pick<KnownStream, 'subjects' | 'isPartial' | 'isClosed' | 'isCopy'>> {
  readonly name: string;
  readonly allow_msg_ttl?: boolean | undefined;
  readonly max_msg_size?: number | undefined;
}

/**
 * Finds the stream of a subject, creates it if there is none, and caches it for the lifetime of the connection. Unless
 * stated otherwise, methods reject with a `JetStreamApiError`.
 */
export class JetStreamStreams {
  /** Increases whenever a stream is cached that is not partial. */
  version = 0;
  /** The subjects that services use for themselves, for when their streams are created. */
  readonly purposes = new Map<string, ChannelPurpose>();
  private readonly cache = new StreamCache();
  /** By subject, or by name for a declared stream. */
  private readonly lookups = new Map<string, { readonly subject: string; readonly result: Promise<KnownStream> }>();
  private readonly rechecks = new WeakMap<KnownStream, Promise<KnownStream | undefined>>();
  /** The domain in the acks of this JetStream, once it was requested from the server. */
  private domain: { readonly name: string | undefined } | undefined;
  /** The streams whose settings were compared with the options. */
  private readonly compared = new Set<string>();
  /** Whether this JetStream has a stream, for the names in unexpected acks. */
  private readonly localNames = new Map<string, Promise<boolean>>();

  constructor(
    private readonly api: JetStreamApi,
    private readonly options: ResolvedJetStreamOptions,
    readonly mappings: SubjectMappings,
    readonly own: OwnStreams,
    private readonly host: StreamChangeHost,
  ) {}

  /** The cached stream of a subject, even if it is stale. */
  lastKnown(subject: string): KnownStream | undefined {
    return this.cache.get(this.mappings.get(subject) ?? subject);
  }

  /** The cached stream of a subject; on `undefined`, call {@link find}. */
  known(subject: string): KnownStream | undefined {
    const stream = this.lastKnown(subject);
    return stream?.isStale === false ? stream : undefined;
  }

  /** The stream that stores publishes to the subject. `settings` apply if it has to be created. */
  async find(subject: string, settings?: Partial<StreamConfig>): Promise<KnownStream> {
    return this.known(subject) ?? this.lookUpOnce(subject, settings);
  }

  /** The name of the subject's stream, bypassing the cache: unlike a publish, a new consumer would not notice a stale entry. */
  async ensure(subject: string): Promise<string> {
    return this.remember(subject, (await this.findOwner(subject)) ?? (await this.create(subject))).name;
  }

  /** The subject's stream, with per-message TTLs enabled. A stream without them would ignore the TTL. */
  async findExpiring(subject: string): Promise<KnownStream> {
    const stream = await this.find(subject, { allow_msg_ttl: true });
    if (stream.allowsTtl) return stream;
    const { config } = await this.api.streamInfo(stream.name);
    if (config.allow_msg_ttl !== true) await this.allowTtl(config);
    stream.allowsTtl = true;
    return stream;
  }

  /** Call it after a reconnect: the new server may have other streams. */
  forgetAll(): void {
    this.cache.markAllStale();
    this.domain = undefined;
    this.localNames.clear();
    this.mappings.onReconnect();
  }

  forget(subject: string): void {
    const stream = this.lastKnown(subject);
    if (stream !== undefined) stream.isStale = true;
  }

  /**
   * Resolves with the subject's current stream, and invalidates the cache if it has another one. A publish does not reveal
   * a deleted stream or a removed mapping while any other client subscribes to the subject.
   */
  async check(subject: string): Promise<StreamConfig | undefined> {
    const stream = await this.api.findStream(subject);
    if (stream?.config.name !== this.lastKnown(subject)?.name) this.forget(subject);
    return stream?.config;
  }

  /**
   * Call it when a stream other than the expected one has acked an event. Resolves with the new stream if the subject was
   * moved, and with `undefined` if a stream in another domain has the subject too. Queries the server once per stream.
   * Never rejects.
   */
  recheck(stream: KnownStream, subject: string): Promise<KnownStream | undefined> {
    let result = this.rechecks.get(stream);
    if (result === undefined) {
      result = this.findIfMoved(stream, subject).catch(() => {
        this.rechecks.delete(stream);
        return undefined;
      });
      this.rechecks.set(stream, result);
    }
    return result;
  }

  /**
   * Whether a reply comes from a stream of this JetStream. Since its streams cannot overlap, an unexpected one has got the
   * event through a subject mapping. Queries the server once per stream. Never rejects.
   */
  async isLocal({ stream: name, domain = '', error }: PubAck): Promise<boolean> {
    if (typeof name !== 'string') return false;
    try {
      if (error === undefined && domain !== (this.domain?.name ?? this.api.likelyDomain)) return false;
      if (this.localNames.size >= maxCachedSubjects) this.localNames.clear();
      const result = this.localNames.getOrInsertComputed(name, () =>
        this.api.allStreamNames().then((names) => names.includes(name)),
      );
      return await result;
    } catch {
      // The publish is resent, and its next ack asks again.
      this.localNames.delete(name);
      return false;
    }
  }

  /** Whether a stream in another domain may have the subject too. Error replies do not name their domain. */
  mayExistInOtherDomain(stream: KnownStream): boolean {
    return stream.domain !== '' || this.rechecks.has(stream);
  }

  isNamedAfter(stream: KnownStream, subject: string): boolean {
    return stream.name === this.options.streamName(subject);
  }

  /** Explains why events of a subject may be deleted unread, and how to fix that. Creates no stream. */
  async whyNotKept(subject: string): Promise<string | undefined> {
    const stream = await this.api.findStream(subject);
    if (stream === undefined) {
      if (this.options.streams === 'create') return undefined;
      return `no stream holds "${subject}", where dead letters are to be kept: add it to one`;
    }
    const { name, retention = 'limits', max_msgs_per_subject: maxPerSubject = -1 } = stream.config;
    if (retention === 'limits' && maxPerSubject <= 0) return undefined;
    const reason =
      retention === 'limits'
        ? `keeps ${maxPerSubject} events of a subject`
        : `deletes events by its retention "${retention}"`;
    return (
      `the stream "${name}" ${reason}, so dead letters on "${subject}" would be lost: ` +
      'give them a stream of their own with retention "limits"'
    );
  }

  /** The stream that acks every message to a subject, or will once it is created. */
  async findRespondingStream(subject: string): Promise<string | undefined> {
    const stream = await this.api.findStream(subject);
    if (stream === undefined) return findDeclared(this.options, subject)?.name;
    return stream.config.no_ack === true ? undefined : stream.config.name;
  }

  /** Creates a `KnownStream` without caching it. */
  describe(found: FoundStream): KnownStream {
    const { name, subjects, isPartial = false, isClosed = false, isCopy = false } = found;
    const domain = this.domain === undefined ? this.api.likelyDomain : this.domain.name;
    const acks = new AckSource(name, domain);
    const allowsTtl = found.allow_msg_ttl === true;
    const { max_msg_size: maxSize = -1 } = found;
    const maxMessageBytes = maxSize > 0 ? maxSize : Infinity;
    return { name, subjects, domain, acks, isPartial, isClosed, isCopy, maxMessageBytes, allowsTtl, isStale: false };
  }

  private remember(subject: string, found: FoundStream): KnownStream {
    const stream = this.cache.add(subject, this.describe(found));
    if (!stream.isPartial) this.version += 1;
    return stream;
  }

  /** Shares a running lookup of the same subject, or of another subject of the same declared stream. */
  private async lookUpOnce(subject: string, settings: Partial<StreamConfig> | undefined): Promise<KnownStream> {
    const declared = findDeclared(this.options, subject);
    // Subjects contain no spaces.
    const key = declared === undefined ? subject : `stream ${declared.name}`;
    const running = this.lookups.get(key);
    if (running === undefined) {
      const result = this.lookUp(subject, settings).finally(() => this.lookups.delete(key));
      this.lookups.set(key, { subject, result });
      return result;
    }
    if (running.subject === subject) return running.result;
    await running.result.catch((error: unknown) => {
      // A permanent error may concern only the other subject.
      if (!(error instanceof JetStreamApiError) || error.isTransient) throw error;
    });
    return this.find(subject, settings);
  }

  private async lookUp(subject: string, settings?: Partial<StreamConfig>): Promise<KnownStream> {
    let found = await this.findOwner(subject);
    // A stream for a subject that the server maps to another would never get an event.
    const stored = found === undefined ? await this.mappings.resolve(subject) : subject;
    if (stored !== subject) {
      const cached = this.cache.get(stored);
      if (cached?.isStale === false) {
        this.mappings.set(subject, stored);
        return cached;
      }
      found = await this.findOwner(stored);
    }
    found ??= await this.create(stored, {
      ...createStreamConfig(this.options, stored, this.purposes.get(stored)),
      ...settings,
    });
    this.mappings.set(subject, stored);
    return this.remember(stored, found);
  }

  private async findIfMoved(before: KnownStream, subject: string): Promise<KnownStream | undefined> {
    const domain = (this.domain ??= { name: await this.api.requestDomain() });
    const owner = await this.findOwner(subject);
    const isOwner = (stream: KnownStream): boolean => stream.name === owner?.name && stream.domain === domain.name;
    if (owner === undefined || isOwner(before)) return undefined;
    const known = this.known(subject);
    return known !== undefined && isOwner(known) ? known : this.remember(subject, owner);
  }

  /** The stream that currently stores the subject. */
  private async findOwner(subject: string): Promise<FoundStream | undefined> {
    try {
      const stream = await this.api.findStream(subject);
      if (stream === undefined) return undefined;
      return await this.reconcile(subject, stream.config);
    } catch (error) {
      if (!isForbidden(error)) throw error;
    }
    // A publisher needs only STREAM.NAMES. The options may say which other subjects the stream has.
    const [name] = await this.api.streamNames(subject);
    if (name === undefined) return undefined;
    const declared = findDeclared(this.options, subject);
    if (declared?.name === name) return declared;
    return { name, isPartial: name !== this.options.streamName(subject) };
  }

  /** Updates an existing stream as far as the options allow, and warns of the remaining differences. Once per stream. */
  private async reconcile(subject: string, config: StreamConfig): Promise<StreamConfig> {
    const { name } = config;
    if (this.compared.has(name)) return config;
    this.compared.add(name);
    // A stream that is declared, or also has other subjects, holds events.
    const isDedicated = findDeclared(this.options, subject) === undefined && config.subjects?.join() === subject;
    const purpose = isDedicated ? (this.purposes.get(subject) ?? getPurpose(config)) : undefined;
    if (purpose !== undefined) return this.own.reconcile(purpose, config);
    const compare = (existing: StreamConfig): StreamDifference[] =>
      this.own.replicas.omitUnsafeRaise(name, findDifferences(this.options, subject, existing));
    const raises = compare(config).filter(({ isRaise }) => isRaise);
    let updated = config;
    let reason: string | undefined;
    if (this.options.existing === 'update' && raises.length > 0) {
      const changes = Object.assign({}, ...raises.map(({ change }) => change)) as Partial<StreamConfig>;
      try {
        updated = await changeStream(this.api, config, changes, this.host);
      } catch (error) {
        reason = errorText(error);
      }
    }
    const remaining = compare(updated);
    if (remaining.length > 0) this.host.onWarning(toWarning(name, remaining, this.options, reason));
    this.own.onEventStream(updated);
    return updated;
  }

  private async create(
    subject: string,
    config = createStreamConfig(this.options, subject, this.purposes.get(subject)),
  ): Promise<FoundStream> {
    const { name } = config;
    if (isPattern(subject)) {
      const overlapping = await this.api.streamNames(subject);
      // Another handler or process may just have created it.
      const created = overlapping.length === 0 ? undefined : await this.findOwner(subject);
      if (created !== undefined) return created;
      this.assertDeclared(subject, name, overlapping);
    }
    const existing = await unlessMissing(this.api.streamInfo(name));
    if (existing !== undefined) return this.adopt(subject, existing.config);
    if (this.options.streams === 'require') {
      throw new JetStreamApiError(
        `no stream holds "${subject}", and streams: 'require' does not create one`,
        noStreamStatus,
      );
    }
    try {
      const purpose = getPurpose(config);
      if (purpose === undefined) this.own.onEventStream((await this.own.replicas.create(config)).config);
      else await this.own.reconcile(purpose, (await this.own.create(config)).config);
      this.compared.add(name);
    } catch (error) {
      const own = createSingleSubjectConfig(this.options, subject, this.purposes.get(subject));
      // Some subjects of the declared stream already have their own streams, so this subject gets one too.
      if (isOverlap(error) && name !== own.name && !isPattern(subject)) return this.create(subject, own);
      if (isTooWide(error))
        throw configurationError(errorText(error), 'declare patterns that begin with a name, such as "orders.>"');
      // Another process has just created it.
      if (!isAlreadyExists(error)) throw error;
    }
    // Not `allow_msg_ttl`: older servers ignore it.
    return { name, subjects: config.subjects, max_msg_size: config.max_msg_size };
  }

  /** Uses a stream that has the expected name, although the lookup by subject did not return it. */
  private async adopt(subject: string, config: StreamConfig): Promise<FoundStream> {
    const { name } = config;
    if (holds(config, subject)) return config;
    // During a migration the stream has the name, but not the subject yet.
    if (config.metadata?.[stageKey] !== undefined) return { name, isClosed: true };
    if (config.mirror !== undefined) return { name, isClosed: true, isCopy: true };
    const updated = await this.reconcile(subject, config);
    if (holds(updated, subject)) return updated;
    if (hasForeignSources(updated)) return { name, isClosed: true, isCopy: true };
    const other =
      name === this.options.streamName(subject) ? 'choose another stream with streamName' : 'declare another one';
    throw new JetStreamApiError(`the stream "${name}" does not have the subject "${subject}"`, noStreamStatus, 0, {
      advice: `add it there, or ${other} in jetstream()`,
    });
  }

  /** Throws unless a declared stream can cover the whole pattern. `overlapping` streams have some of its subjects. */
  private assertDeclared(pattern: string, name: string, overlapping: readonly string[]): void {
    // The declared stream itself may lack some of the subjects.
    if (overlapping.some((other) => other !== name)) {
      throw new JetStreamApiError(
        `"${pattern}" needs one stream that has all its subjects, and they are in "${overlapping.join('", "')}": ` +
          'handle each subject by its name, or move them into one stream',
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

  private async allowTtl(config: StreamConfig): Promise<void> {
    const { name } = config;
    if (this.options.streams === 'require') {
      throw configurationError(
        `the stream "${name}" ignores ttlMs, and streams: 'require' does not allow changing it`,
        'set its allow_msg_ttl',
      );
    }
    try {
      const { config: updated } = await this.api.updateStream({ ...config, allow_msg_ttl: true });
      if (updated.allow_msg_ttl === true) return;
    } catch (error) {
      // Early releases of nats-server 2.11 accept the setting only for new streams.
      if (!(error instanceof JetStreamApiError) || error.errorCode !== errorCodes.invalidStreamConfig) throw error;
      const advice = 'upgrade the server to 2.12 or later, or recreate the stream with allow_msg_ttl';
      throw configurationError(`the stream "${name}" ignores ttlMs, and cannot be changed: ${error.message}`, advice);
    }
    throw configurationError(
      'the server ignores ttlMs',
      'upgrade it to nats-server 2.11 or later, or leave the option out',
    );
  }
}

/**
 * The default name of a subject's stream. Characters that are illegal in stream names, and the escape character itself,
 * become `_<hex>_`, so two subjects never share a name.
 */
export function toStreamName(subject: string): string {
  return escapeName(subject);
}

/** Whether a migration is still copying a STAN channel into the stream, which may then lag behind that channel. */
export function isBeingCopied({ metadata }: Pick<StreamConfig, 'metadata'>): boolean {
  return metadata?.[stageKey] === 'copying' || metadata?.[stageKey] === 'closing';
}
