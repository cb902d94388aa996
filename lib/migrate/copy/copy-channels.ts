import pLimit from 'p-limit';
import type { Driver } from '../../core/driver/driver.js';
import { DuplicateClientIdError } from '../../core/errors/connection.js';
import { allowManyListeners } from '../../core/util/abort-listeners.js';
import { isDoneWithin, pauseFor, systemClock } from '../../core/util/clock.js';
import { getChannelLimits } from '../../stan-monitoring/channel-limits.js';
import type { Channelz, Storez } from '../../stan-monitoring/index.js';
import { readChannels } from '../endpoints/channel-state.js';
import { allChannels, describeWithAdvice, serveProblems } from '../endpoints/copier-problems.js';
import { createSourceId, findSourceIds } from '../endpoints/copy-source.js';
import type { Endpoints } from '../endpoints/endpoints.js';
import { computeMaxInFlight } from '../endpoints/in-flight.js';
import { MigrationError } from '../endpoints/migration.error.js';
import { StanClock } from '../endpoints/stan-clock.js';
import { copierClientId } from '../endpoints/tool-names.js';
import { ChannelCopy } from './channel-copy.js';
import { StreamWriter } from './stream-writer.js';
import { isOwnChannel } from './is-own-channel.js';

export interface CopyOptions {
  /** Ends once every channel has caught up, instead of following them. */
  readonly once: boolean;
  /** Replicas of new streams; by default three, or one if JetStream is not clustered. */
  readonly replicas?: number | undefined;
  /** `max_bytes` of each new stream; unlimited if `undefined`. */
  readonly maxBytes?: number | undefined;
  /** Stops the copy. Events that were written are kept. */
  readonly signal: AbortSignal;
  /** Called every second or so, and at the end. */
  readonly onProgress: (progress: CopyProgress) => void;
  /** Called with messages for the operator. */
  readonly onWarning: (message: string) => void;
}

export interface CopyProgress {
  readonly channels: number;
  /** Events that are on STAN but not yet on JetStream. */
  readonly behind: number;
  /** Written by this process. */
  readonly copied: number;
  readonly problems: readonly { readonly channel: string; readonly error: Error }[];
  /** True once `migrate finish` has ended the copy. */
  readonly isFinished: boolean;
}

const pollIntervalMs = 1_000;
const closeWithinMs = 2_000;
const channelsCatchingUp = 4;

/**
 * Copies every channel, including new ones, until the migration is finished, the signal aborts or, with `once`, all
 * have caught up. Safe to kill and rerun at any time.
 */
export async function copyChannels(endpoints: Endpoints, options: CopyOptions): Promise<CopyProgress> {
  return new Copier(endpoints, options, await openSession(endpoints)).run();
}

async function openSession({ stan }: Endpoints): Promise<Driver> {
  try {
    return await stan.open(copierClientId);
  } catch (error) {
    if (!(error instanceof DuplicateClientIdError)) throw error;
    throw new MigrationError('already-copying', 'another "migrate copy" is already running', { cause: error });
  }
}

class Copier {
  private readonly copies = new Map<string, ChannelCopy>();
  private readonly failed = new Map<string, Error>();
  private readonly writer: StreamWriter;
  private readonly clock: StanClock;
  private readonly slots = pLimit(channelsCatchingUp);
  private readonly stopped = new AbortController();
  private readonly running = new Set<Promise<void>>();
  private sourceId: string | undefined;
  private gaveUpWith: Error | undefined;

  constructor(
    private readonly endpoints: Endpoints,
    private readonly options: CopyOptions,
    private readonly driver: Driver,
  ) {
    this.writer = new StreamWriter(endpoints.jetstream.connection, endpoints.jetstream.inboxPrefix);
    this.clock = new StanClock(endpoints.stan.monitoring);
    // Every channel adds a listener, which is not a leak.
    allowManyListeners(this.stopped.signal);
    serveProblems(driver, endpoints.stan.clusterId, () =>
      this.progress().problems.map(({ channel, error }) => ({ channel, problem: describeWithAdvice(error) })),
    );
    driver.on((event) => {
      if (event.type === 'sessionLost' || event.type === 'sessionRestored')
        for (const copy of this.copies.values()) copy.sessionChanged();
      if (event.type !== 'gaveUp') return;
      this.gaveUpWith = event.error;
      this.stopped.abort();
    });
  }

  async run(): Promise<CopyProgress> {
    const { signal, once, onProgress } = this.options;
    const stop = (): void => this.stopped.abort();
    signal.addEventListener('abort', stop);
    if (signal.aborted) stop();
    try {
      const store = await this.endpoints.stan.monitoring.storez();
      while (!this.stopped.signal.aborted) {
        await this.poll(store);
        const progress = this.progress();
        onProgress(progress);
        if (progress.isFinished || (once && this.isCaughtUp())) break;
        await pauseFor(systemClock, pollIntervalMs, this.stopped.signal).catch(() => undefined);
      }
    } finally {
      signal.removeEventListener('abort', stop);
      this.stopped.abort();

      // A subscription that is waiting for an unreachable server ends only when its session closes.
      await isDoneWithin(closeWithinMs, Promise.all(this.running));
      await this.driver.close();
      await Promise.all(this.running);
    }
    if (this.gaveUpWith !== undefined) throw this.gaveUpWith;
    return this.progress();
  }

  /**
   * Discovers new channels and the stage changes of `migrate open` and `migrate finish`. A failure is retried at the
   * next poll.
   */
  private async poll(store: Storez): Promise<void> {
    try {
      await this.clock.sync();
      const states = await readChannels(this.endpoints);
      const { stan } = this.endpoints;
      const streams = states.flatMap(({ stream }) => stream ?? []);
      const [knownId] = findSourceIds(stan, new Map(states.map(({ channel }) => [channel.name, channel])), streams);
      this.sourceId = knownId ?? this.sourceId ?? createSourceId(stan);
      const stages = streams.flatMap(({ stage }) => stage ?? []);
      const isOpen = stages.length > 0 && stages.every((stage) => stage === 'open' || stage === 'finished');
      const context = {
        store,
        isOpen,
        names: new Set(states.map(({ channel }) => channel.name)),
        sourceId: this.sourceId,
      };
      for (const { channel, stream, behind } of states) {
        // "migrate open --channel" has adopted a foreign stream.
        if (stream?.cluster === stan.clusterId && this.failed.delete(channel.name)) this.copies.delete(channel.name);
        const copy = this.copies.get(channel.name) ?? this.start(channel, context);
        // Account for the progress of an earlier process. Only STAN knows how far it has forwarded.
        if (stream !== undefined) copy.copiedTo = Math.max(copy.copiedTo, channel.last_seq - behind);
        copy.update(channel);
        if (copy.stage !== undefined && stream?.stage !== undefined && copy.stage !== stream.stage) copy.restartRun();
      }
    } catch (error) {
      this.options.onWarning(`${(error as Error).message}; retrying`);
    }
  }

  private isCaughtUp(): boolean {
    const followed = [...this.copies.values()].filter(({ channel }) => !this.failed.has(channel));
    return followed.every((copy) => copy.stage !== undefined && copy.isKeepingUp);
  }

  private start(channel: Channelz, { store, isOpen, names, sourceId }: ChannelContext): ChannelCopy {
    const limits = {
      ...getChannelLimits(store, channel.name),
      ...(isOwnChannel(channel.name, names) && { max_age: 0, max_bytes: 0 }),
    };
    const { replicas, maxBytes, onWarning } = this.options;
    const copy = new ChannelCopy({
      endpoints: this.endpoints,
      driver: this.driver,
      writer: this.writer,
      clock: this.clock,
      wanted: { channel, sourceId, limits, replicas, maxBytes, isOpen },
      maxInFlight: computeMaxInFlight(channel, names.size),
      acquireSlot: () =>
        new Promise((acquired) => void this.slots(() => new Promise<void>((release) => acquired(release)))),
      signal: this.stopped.signal,
      report: onWarning,
    });
    this.copies.set(channel.name, copy);
    const following = copy.follow().catch((error: unknown) => {
      this.failed.set(channel.name, error as Error);
    });
    this.running.add(following);
    return copy;
  }

  private progress(): CopyProgress {
    const copies = [...this.copies.values()];
    const followed = copies.filter(({ channel }) => !this.failed.has(channel));
    const transient = followed.flatMap(({ channel, problem }) =>
      problem === undefined ? [] : [{ channel, error: problem }],
    );
    const { connectionProblem } = this.writer;
    return {
      channels: copies.length,
      behind: followed.reduce((sum, { lastOnStan, copiedTo }) => sum + Math.max(0, lastOnStan - copiedTo), 0),
      copied: copies.reduce((sum, { copiedCount }) => sum + copiedCount, 0),
      problems: [
        ...(connectionProblem === undefined ? [] : [{ channel: allChannels, error: connectionProblem }]),
        ...[...this.failed].map(([channel, error]) => ({ channel, error })),
        ...transient,
      ],
      isFinished: followed.length > 0 && followed.every(({ stage, isCaughtUp }) => stage === 'finished' && isCaughtUp),
    };
  }
}

/** The state of the whole migration that a new channel copy depends on. */
interface ChannelContext {
  readonly store: Storez;
  /** Whether publishers may write to the other streams already. */
  readonly isOpen: boolean;
  /** Of all channels. */
  readonly names: ReadonlySet<string>;
  readonly sourceId: string;
}
