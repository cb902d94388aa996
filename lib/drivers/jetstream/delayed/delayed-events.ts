import { errorText } from '../../../core/errors/describe.js';
import { covers, isPattern } from '../../../core/options/subject-patterns.js';
import { WarningFilter } from '../../../core/util/warning-filter.js';
import type { Reconnector } from '../../shared/reconnector.js';
import { errorCodes } from '../connection/error-codes.js';
import { configurationError, holds, JetStreamApiError, unlessMissing } from '../connection/jetstream-api.js';
import type { JetStreamApi, StreamConfig, StreamInfo } from '../connection/jetstream-api.js';
import type { ResolvedJetStreamOptions } from '../jetstream-options.js';
import type { JetStreamStreams, KnownStream } from '../streams/jetstream-streams.js';
import { maxFillRatio } from '../streams/own-stream-table.js';
import { auditIntervalMs, DeliveryAudit, toDelayedWarning } from './delivery-audit.js';
import { DueSources } from './due-sources.js';
import type { DueSource } from './due-sources.js';
import { PendingSchedules } from './pending-schedules.js';
import type { Replacement } from './pending-schedules.js';
import { purgeDelivered } from './purge-delivered.js';
import { toScheduleSubject } from '../streams/delayed-subjects.js';
import { assertCapacity, ensureScheduleStream, findScheduleStream, toFullError } from './schedule-stream.js';
import { assertDeliversDelayed, getDelaySupport, toUnsupportedError } from './server-support.js';

export interface DelayedEventsHost {
  readonly reconnector: Reconnector;
  readonly timeoutMs: number;
  /** Of the connected server. */
  version(): string;
  subscribedSubjects(): Iterable<string>;
}

/** A pattern whose due events were found to reach their target. */
interface Route {
  /** The schedule stream. */
  readonly stream: KnownStream;
  readonly target: StreamConfig;
  readonly transformBytes: number;
  validUntilMs: number;
}

/** Upper bound of the header names, numbers and ids that the server adds on the way to the target. */
const addedHeaderBytes = 220;
/** Upper bound of the schedule's headers, without its subjects, and of the store's record around it. */
const scheduleOverheadBytes = 300;

/**
 * Delayed events are stored as schedules in a stream of their own, because the limits and the retention of the target stream
 * would delete them. The server moves them to their target when they are due, so delivery needs no running process.
 */
export class DelayedEvents {
  private readonly sources: DueSources;
  private readonly schedules: PendingSchedules;
  private readonly audit: DeliveryAudit;
  /** By source pattern, so that memory does not grow with the number of subjects. */
  private readonly routes = new Map<string, Route>();
  private readonly wildcardPatterns = new Set<string>();
  /** The last setup of each target: concurrent updates of a stream overwrite each other. */
  private readonly setups = new Map<string, Promise<unknown>>();
  private readonly warnings = new WarningFilter();
  /** Of the schedule stream at the last check, plus the events admitted since. */
  private usage = { bytes: 0, maxBytes: Infinity };
  private isChecked = false;

  constructor(
    private readonly api: JetStreamApi,
    private readonly streams: JetStreamStreams,
    private readonly options: ResolvedJetStreamOptions,
    private readonly host: DelayedEventsHost,
  ) {
    const { reconnector, timeoutMs } = host;
    const { clock } = reconnector;
    const version = (): string => host.version();
    const [mayUpdateStreams, mayCreateConsumers] = [options.streams === 'create', options.consumers === 'create'];
    this.sources = new DueSources(api, { mayUpdateStreams, mayCreateConsumers, clock, timeoutMs, version });
    this.schedules = new PendingSchedules(api, clock, timeoutMs, (error) => this.warnOnce('>', error));
    this.audit = new DeliveryAudit(api, {
      reconnector,
      version,
      subjects: () => [...host.subscribedSubjects(), ...this.routes.keys()],
      hasEmitted: (pattern) => this.routes.has(pattern),
      findStream: () => this.findAndReconcile(),
      repair: (later, target, subject) => this.repair(later, target, subject),
    });
  }

  /** Call it for each new connection, which may lead to another server. */
  onConnected(): void {
    this.expireRoutes();
    this.schedules.reset();
    this.audit.start();
  }

  /** Repairs the schedule stream in the background, since the server may restart before the first audit. */
  checkOnce(): void {
    if (this.isChecked || getDelaySupport(this.host.version()) === 'none') return;
    this.isChecked = true;
    // The audit tries again, and reports a failure.
    this.findAndReconcile().catch(() => undefined);
  }

  /** The schedule stream, if the subject was set up recently; otherwise call {@link find}. */
  known(subject: string): KnownStream | undefined {
    const route = this.findRoute(subject);
    return route !== undefined && route.validUntilMs > this.host.reconnector.clock.nowMs() ? route.stream : undefined;
  }

  /** Sets up the delivery of the subject's delayed events, and returns their stream. Rejects with a `JetStreamApiError`. */
  async find(subject: string): Promise<KnownStream> {
    const version = this.host.version();
    // The error advises an upgrade, which must not delete the events that are stored.
    const later =
      getDelaySupport(version) === 'broken' ? await this.findAndReconcile().catch(() => undefined) : undefined;
    assertDeliversDelayed(version, later?.config);
    const { name, isClosed, isCopy } = await this.streams.find(subject);
    const mapped = this.streams.mappings.get(subject);
    if (mapped !== undefined) {
      throw configurationError(
        `the server maps it to "${mapped}", and does not apply mappings to delayed events`,
        'publish to the mapped subject, or delay the event in the outbox',
      );
    }
    if (isCopy) {
      const reason = `the stream "${name}" is a mirror, or only sources this subject`;
      throw configurationError(reason, 'publish to its origin stream');
    }
    if (isClosed) throw new JetStreamApiError(`the stream "${name}" is still being copied from STAN`, 503);
    return this.serialize(name, async () => this.known(subject) ?? (await this.renewRoute(name, subject)));
  }

  forget(subject: string): void {
    const route = this.findRoute(subject);
    if (route !== undefined) route.validUntilMs = -Infinity;
  }

  /**
   * Call it right before a schedule is sent. `bytes`: its data and the event's own headers.
   * @throws JetStreamApiError if the target would reject the event, or the schedule stream would drop others for it
   */
  assertAdmitted(subject: string, scheduleSubject: string, bytes: number): void {
    const route = this.findRoute(subject);
    if (route === undefined) return;
    const { name, max_msg_size: maxMessageBytes = -1 } = route.target;
    const ownBytes = bytes + Buffer.byteLength(scheduleSubject) + Buffer.byteLength(subject);
    const deliveredBytes = ownBytes + addedHeaderBytes + route.stream.name.length + route.transformBytes;
    if (maxMessageBytes > 0 && deliveredBytes > maxMessageBytes) {
      throw configurationError(
        `with its headers it takes up to ${deliveredBytes} bytes, and the stream "${name}" accepts ${maxMessageBytes}`,
        'raise max_msg_size of the stream, or send less',
      );
    }
    const { usage } = this;
    const storedBytes = ownBytes + scheduleOverheadBytes;
    if (usage.bytes + storedBytes > usage.maxBytes) throw toFullError(route.stream.name, 'max_bytes');
    usage.bytes += storedBytes;
    // The estimate ignores what was delivered or cancelled, so the next event asks the server.
    if (usage.bytes > usage.maxBytes * maxFillRatio) this.expireRoutes();
  }

  /** Call it after {@link find} for an event with an id, which may replace another. Rejects with a `JetStreamApiError`. */
  async prepareSend(subject: string, id: string): Promise<Replacement> {
    const { name } = this.findRoute(subject)?.stream ?? (await this.find(subject));
    return this.schedules.prepareReplacement(name, toScheduleSubject(subject, id));
  }

  /** Resolves with false if no such event is waiting. Rejects with a `JetStreamApiError`. */
  async cancel(subject: string, id: string): Promise<boolean> {
    const version = this.host.version();
    if (getDelaySupport(version) === 'none') throw toUnsupportedError(`nats-server ${version}`);
    const scheduleSubject = toScheduleSubject(subject, id);
    const stream = this.known(subject)?.name ?? (await this.api.findStreamName(scheduleSubject));
    return stream !== undefined && this.schedules.cancel(stream, scheduleSubject);
  }

  private findRoute(subject: string): Route | undefined {
    const literal = this.routes.get(subject);
    if (literal !== undefined) return literal;
    for (const pattern of this.wildcardPatterns) if (covers(pattern, subject)) return this.routes.get(pattern);
    return undefined;
  }

  private expireRoutes(): void {
    for (const route of this.routes.values()) route.validUntilMs = -Infinity;
  }

  /** A failover of the target or its consumer does not stop publishing: events are kept in the schedule stream meanwhile. */
  private async renewRoute(targetName: string, subject: string): Promise<KnownStream> {
    try {
      return await this.addRoute(targetName, subject);
    } catch (error) {
      const route = this.findRoute(subject);
      const isTransient = error instanceof JetStreamApiError && error.isTransient;
      if (route?.target.name !== targetName || !isTransient) throw error;
      route.validUntilMs = this.host.reconnector.clock.nowMs() + auditIntervalMs;
      return route.stream;
    }
  }

  private async addRoute(targetName: string, subject: string): Promise<KnownStream> {
    const target = await unlessMissing(this.api.streamInfo(targetName));
    if (target === undefined || !holds(target.config, subject)) {
      this.streams.forget(subject);
      this.removeRoutes(subject);
      throw new JetStreamApiError(`the stream "${targetName}" was deleted, or has lost the subject`, 503);
    }
    let later = await ensureScheduleStream(this.api, this.options, subject, target.config, (config) =>
      this.options.stream.replicas === undefined
        ? this.streams.own.replicas.createWithFallback(config, [config.num_replicas ?? 1])
        : this.api.createStream(config),
    );
    const { pattern, transformBytes } = await this.connect(later, target, subject);
    const { name, max_bytes: maxBytes = -1, max_msgs: maxMessages = -1 } = later.config;
    // `connect` has purged what was delivered.
    if (maxBytes > 0 || maxMessages > 0) later = await this.api.streamInfo(name);
    this.usage = { bytes: later.state.bytes, maxBytes: maxBytes > 0 ? maxBytes : Infinity };
    // Admissions in other routes must not rely on an older, lower figure.
    if (this.usage.bytes > this.usage.maxBytes * maxFillRatio) this.expireRoutes();
    assertCapacity(later);
    if ((target.config.duplicate_window ?? 0) === 0) {
      const reason = `the stream "${targetName}" has no duplicate window, so it stores events with the same id twice`;
      this.warnOnce(pattern, configurationError(reason, 'set its duplicate_window'));
    }
    const stream = this.streams.describe({ name });
    const validUntilMs = this.host.reconnector.clock.nowMs() + auditIntervalMs;
    this.removeRoutes(subject);
    this.routes.set(pattern, { stream, target: target.config, transformBytes, validUntilMs });
    if (isPattern(pattern)) this.wildcardPatterns.add(pattern);
    return stream;
  }

  /** Includes routes of other patterns, which would hide a new one. */
  private removeRoutes(subject: string): void {
    this.routes.delete(subject);
    for (const pattern of this.wildcardPatterns) {
      if (!covers(pattern, subject)) continue;
      this.routes.delete(pattern);
      this.wildcardPatterns.delete(pattern);
    }
  }

  private async repair(later: StreamInfo, target: StreamInfo, subject: string): Promise<DueSource> {
    const { name } = target.config;
    const source = await this.serialize(name, () => this.connect(later, target, subject));
    if (source.wasMissing) {
      const reason = `the stream "${name}" had no working source for them in "${later.config.name}", which was restored`;
      const error = configurationError(reason, 'keep its sources when you update or recreate the stream');
      this.host.reconnector.emit({ type: 'warning', error: toDelayedWarning(source.pattern, error) });
    }
    return source;
  }

  /** Brings the schedule stream up to the target's settings, makes sure of the source, and purges delivered events. */
  private async connect(found: StreamInfo, target: StreamInfo, subject: string): Promise<DueSource> {
    const later = await this.reconcile(found, target.config.num_replicas);
    const source = await this.sources.ensure(later, target, subject);
    if (source.warning !== undefined) this.warnOnce(source.pattern, source.warning);
    try {
      await purgeDelivered(this.api, later, source);
    } catch (error) {
      // It must not fail a publish, and is tried again at the next check.
      if (error instanceof JetStreamApiError && (error.isTimeout || error.errorCode === errorCodes.clusterUnavailable))
        return source;
      const { name } = later.config;
      const reason = `events that were already delivered pile up in "${name}": ${errorText(error)}`;
      this.warnOnce(source.pattern, configurationError(reason, `allow reading and purging "${name}"`));
    }
    return source;
  }

  private async findAndReconcile(): Promise<StreamInfo | undefined> {
    const later = await findScheduleStream(this.api);
    return later === undefined ? undefined : this.reconcile(later);
  }

  private async reconcile(later: StreamInfo, targetReplicas = 1): Promise<StreamInfo> {
    return { ...later, config: await this.streams.own.reconcile('delayed', later.config, targetReplicas) };
  }

  private warnOnce(pattern: string, error: JetStreamApiError): void {
    if (this.warnings.allows(error.message))
      this.host.reconnector.emit({ type: 'warning', error: toDelayedWarning(pattern, error) });
  }

  private serialize<Result>(target: string, task: () => Promise<Result>): Promise<Result> {
    const result = (this.setups.get(target) ?? Promise.resolve()).then(task);
    const release = (): void => {
      if (this.setups.get(target) === settled) this.setups.delete(target);
    };
    const settled: Promise<void> = result.then(release, release);
    this.setups.set(target, settled);
    return result;
  }
}
