import type { Driver, DriverMessage } from '../../core/driver/driver.js';
import { Backoff } from '../../core/util/backoff.js';
import { nsPerMs, pauseFor, systemClock } from '../../core/util/clock.js';
import { messageIdName } from '../../drivers/jetstream/nats-headers.js';
import { ReadError } from '../../drivers/shared/read-events.js';
import type { Channelz } from '../../stan-monitoring/index.js';
import { findForwarder } from '../endpoints/channel-state.js';
import { getLastCopied } from '../endpoints/copied-stream.js';
import type { CopiedStream } from '../endpoints/copied-stream.js';
import type { Endpoints } from '../endpoints/endpoints.js';
import { MigrationError } from '../endpoints/migration.error.js';
import { getPrivateSubjects } from '../endpoints/private-subjects.js';
import { forwardedId } from '../endpoints/read-stream.js';
import type { StanClock } from '../endpoints/stan-clock.js';
import { forwarderDurable } from '../endpoints/tool-names.js';
import { ChannelRun } from './channel-run.js';
import type { RunEnd } from './channel-run.js';
import type { NewCopy } from './closed-stream.js';
import { openClosedStream, restartNumbering } from './closed-stream.js';
import { buildHeaders } from './event-headers.js';
import { findRestart } from './find-restart.js';
import { fillGap } from './gaps.js';
import { InOrder } from './in-order.js';
import type { Gap } from './in-order.js';
import { readForwarded } from './read-forwarded.js';
import type { Forwarded } from './read-forwarded.js';
import type { StreamWriter } from './stream-writer.js';

export interface ChannelCopyOptions {
  readonly endpoints: Endpoints;
  readonly driver: Driver;
  readonly writer: StreamWriter;
  readonly clock: StanClock;
  readonly wanted: NewCopy;
  /** The maximum number of unacked events. */
  readonly maxInFlight: number;
  /**
   * Waits for a catch-up slot, since only a few channels catch up at once. Resolves with the function that releases it.
   */
  readonly acquireSlot: () => Promise<() => void>;
  readonly signal: AbortSignal;
  readonly report: (message: string) => void;
}

/** A channel that is this many events behind needs a catch-up slot. */
const largeBacklog = 1_000;
const inFlightToCluster = 16;
const disconnectedDelayMs = 500;
const retryDelays = { delayMs: 50, maxDelayMs: 5_000, jitter: 0.2 };

/**
 * Keeps a stream in sync with one channel. While only the copier can write, it preserves sequence numbers; once the
 * stream is open to publishers, it forwards events.
 */
export class ChannelCopy {
  /** The STAN sequence of the last event that JetStream has. */
  copiedTo: number;
  /** The last known sequence on STAN. */
  lastOnStan: number;
  /** Events written by this process. */
  copiedCount = 0;
  stage: CopiedStream['stage'];
  /** Why the copy is stalled, if it is. */
  problem: Error | undefined;
  private run: ChannelRun | undefined;
  private readonly backoff = new Backoff(retryDelays);
  /** A gap that was seen once. It is filled only if a second read confirms it. */
  private suspectedGap: Gap | undefined;
  private releaseSlot: (() => void) | undefined;
  /** The redelivered events that the stream already has, if this run had to look them up. */
  private forwarded: Forwarded | undefined;
  private sessionCount = 1;
  /** The last session in which the stream's numbering was confirmed to match the channel. */
  private confirmedSession = 0;
  /** Consecutive polls at which the copy had every event of the previous poll. */
  private keptUpPolls = -1;

  constructor(private readonly options: ChannelCopyOptions) {
    const { first_seq: first, last_seq: last, msgs } = options.wanted.channel;
    this.lastOnStan = last;
    this.copiedTo = msgs === 0 ? last : first - 1;
  }

  get channel(): string {
    return this.options.wanted.channel.name;
  }

  get isCaughtUp(): boolean {
    return this.copiedTo >= this.lastOnStan;
  }

  /** Whether the copy has caught up or, under constant publishing, trails STAN by less than one poll. */
  get isKeepingUp(): boolean {
    return this.isCaughtUp || this.keptUpPolls >= 2;
  }

  /** Resolves when the signal aborts. Rejects with errors that a retry cannot fix. */
  async follow(): Promise<void> {
    const { signal, endpoints, wanted, writer } = this.options;
    const isStopped = (): boolean => signal.aborted;
    while (!isStopped()) {
      try {
        // A request sent while disconnected would time out long after the server is back.
        await writer.untilConnected(signal);
        if (isStopped()) return;
        const stream = await openClosedStream(endpoints, wanted);
        if (this.confirmedSession !== this.sessionCount && stream.stage !== 'closing') {
          const session = this.sessionCount;
          await this.handleStanRestart(stream);
          this.confirmedSession = session;
          this.problem = undefined;
          continue;
        }
        this.stage = stream.stage;
        const end = await this.runOnce(stream);
        this.forwarded = end.type === 'old' ? await this.readForwarded(stream, end.event) : undefined;
        if (end.type === 'emptied') await this.fillToEnd();
        if (end.type === 'doubt') throw end.error;
      } catch (error) {
        if (error instanceof MigrationError) throw error;
        this.problem = error as Error;
        await pauseFor(systemClock, this.backoff.nextDelayMs(), signal).catch(() => undefined);
      }
    }
  }

  /** Called when a session ends or begins, since the next one may be with a server that has lost its events. */
  sessionChanged(): void {
    this.sessionCount += 1;
  }

  /** Updates the channel's state from monitoring. */
  update({ msgs, last_seq: last }: Channelz): void {
    this.keptUpPolls = this.isCaughtUp ? this.keptUpPolls + 1 : 0;
    this.lastOnStan = last;
    // The channel is empty, so no event will reveal the gap.
    if (msgs === 0 && this.stage === 'copying' && !this.isCaughtUp) this.run?.end({ type: 'emptied' });
  }

  /** Ends the current run, so that the stream's stage is read again. */
  restartRun(): void {
    this.run?.end({ type: 'stopped' });
  }

  /** Detects that STAN has restarted its sequences, and continues after the stream's last event. */
  private async handleStanRestart(stream: CopiedStream): Promise<void> {
    const { endpoints, report } = this.options;
    const last = getLastCopied(stream);
    const first = last > 0 ? await findRestart(this.options, stream, last) : await this.findForwardingRestart(stream);
    if (first === undefined) return;
    await restartNumbering(endpoints.jetstream, stream, first);
    this.copiedTo = first - 1;
    this.forwarded = undefined;
    if (last > 0)
      report(`STAN has lost events of "${this.channel}" and restarted its sequences at ${first}: the copy continues`);
  }

  /**
   * Without a copied event, the forwarder's durable is the only evidence. If it is missing, nothing was forwarded from
   * this server, so new ids are harmless.
   */
  private async findForwardingRestart({ copiedTo }: CopiedStream): Promise<1 | undefined> {
    const { endpoints, driver } = this.options;
    if (copiedTo === undefined) return undefined;
    const read = (): Promise<Channelz | undefined> =>
      endpoints.stan.monitoring.channelz(this.channel, { subscriptions: true });
    let channel = await read();
    if (channel === undefined) {
      // A standby does not know the channel even after this.
      await driver.ensureChannel(this.channel);
      channel = await read();
    }
    if (channel === undefined)
      throw new ReadError('the monitored server does not know the channel; check that --monitoring lists all servers');
    return findForwarder(channel) === undefined ? 1 : undefined;
  }

  private async runOnce(stream: CopiedStream): Promise<RunEnd> {
    if (stream.stage === 'closing') return this.skipRun();
    const run = stream.stage === 'copying' ? this.copyExactly(stream) : this.forward(stream);
    if (this.lastOnStan - this.copiedTo > largeBacklog) this.releaseSlot = await this.options.acquireSlot();
    // A subscribe request would wait for the next session, whose server may have other events.
    if (this.confirmedSession !== this.sessionCount || !this.options.driver.isReady()) return this.skipRun();
    this.run = run;
    const stop = (): void => run.end({ type: 'stopped' });
    this.options.signal.addEventListener('abort', stop);
    if (this.options.signal.aborted) stop();
    try {
      return await run.read();
    } finally {
      this.options.signal.removeEventListener('abort', stop);
      this.freeSlot();
    }
  }

  private async skipRun(): Promise<RunEnd> {
    this.freeSlot();
    await pauseFor(
      systemClock,
      this.options.driver.isReady() ? retryDelays.delayMs : disconnectedDelayMs,
      this.options.signal,
    ).catch(() => undefined);
    return { type: 'stopped' };
  }

  private freeSlot(): void {
    this.releaseSlot?.();
    this.releaseSlot = undefined;
  }

  private copyExactly(stream: CopiedStream): ChannelRun {
    const { driver, writer, maxInFlight } = this.options;
    const { events } = getPrivateSubjects(this.channel, stream);
    const { numbering } = stream;
    const next = numbering.toStan(stream.lastSequence + 1);
    this.copiedTo = next - 1;
    const write = (message: DriverMessage): void => {
      const expected = `Nats-Expected-Last-Sequence: ${numbering.toStream(message.sequence) - 1}`;
      run.write(events, this.buildHeaders(message, expected, stream), message);
    };
    const inOrder = new InOrder(next, write, (gap) => this.closeGap(stream, run, gap));
    const startAt = { sequence: inOrder.next };
    const run: ChannelRun = new ChannelRun({
      driver,
      writer,
      resumeAt: () => ({ sequence: inOrder.next }),
      request: { subject: this.channel, durableName: undefined, startAt, maxInFlight },
      take: (message) => inOrder.take(message),
      onStored: ({ sequence }) => this.stored(sequence),
    });
    return run;
  }

  private forward(stream: CopiedStream): ChannelRun {
    const { driver, writer, clock } = this.options;
    const { copiedTo = stream.lastSequence } = stream;
    // During a leader election a cluster may reject one event and accept the next. A small window limits the
    // reordering.
    const isReplicated = stream.config['num_replicas'] !== 1;
    const maxInFlight = isReplicated ? Math.min(this.options.maxInFlight, inFlightToCluster) : this.options.maxInFlight;
    this.copiedTo = Math.max(this.copiedTo, copiedTo);
    const startAt = { sequence: copiedTo + 1 };
    const { from: checkedFrom = Infinity, sequences: forwarded } = this.forwarded ?? {};
    const knownForMs = Number(stream.config['duplicate_window']) / nsPerMs / 2;
    const run: ChannelRun = new ChannelRun({
      driver,
      writer,
      resumeAt: () => startAt,
      request: { subject: this.channel, durableName: forwarderDurable, startAt, maxInFlight },
      take: (message) => {
        const { sequence, redelivered } = message;
        if (sequence <= copiedTo || forwarded?.has(sequence) === true) message.ack();
        else if (redelivered && sequence < checkedFrom && clock.getAgeMs(message) > knownForMs)
          run.end({ type: 'old', event: message });
        else {
          const id = forwardedId(stream, sequence);
          run.write(this.channel, this.buildHeaders(message, `${messageIdName}: ${id}`, stream), message);
        }
      },
      onStored: ({ sequence }) => this.stored(sequence),
    });
    return run;
  }

  private stored(sequence: number): void {
    if (sequence > this.copiedTo) this.copiedTo = sequence;
    this.copiedCount += 1;
    if (this.releaseSlot !== undefined && this.isCaughtUp) this.freeSlot();
    if (this.problem === undefined) return;
    this.problem = undefined;
    this.backoff.reset();
  }

  private buildHeaders(message: DriverMessage, first: string, { config }: CopiedStream): string {
    const { writer, wanted, report } = this.options;
    const { text, leftOut } = buildHeaders(message, {
      first,
      maxBytes: writer.maxBytes,
      // A stream created by a service or publisher keeps its own retention.
      ttlSeconds: config['allow_msg_ttl'] === true ? this.remainingSeconds(message, wanted.limits.max_age) : undefined,
    });
    const isWritten = text.length + message.data.length <= writer.maxBytes;
    if (isWritten && leftOut.length > 0) {
      const what = leftOut.join(' and ');
      report(
        `event ${message.sequence} of "${this.channel}" was copied without ${what}, which did not fit in a header`,
      );
    }
    return text;
  }

  /** The event's remaining TTL; `undefined` if the channel has no max age. */
  private remainingSeconds(message: DriverMessage, maxAgeNs: number): number | undefined {
    if (maxAgeNs === 0) return undefined;
    const leftMs = maxAgeNs / nsPerMs - this.options.clock.getAgeMs(message);
    // The server's minimum TTL is one second.
    return Math.max(1, Math.ceil(leftMs / 1_000));
  }

  private readForwarded(stream: CopiedStream, event: DriverMessage): Promise<Forwarded> {
    const { endpoints, clock } = this.options;
    return readForwarded(endpoints.jetstream, stream, { from: event.sequence, ageMs: clock.getAgeMs(event) });
  }

  /**
   * Skips the sequences of events that STAN has dropped, or ends the run if STAN may still have them. A delivery lost
   * in transit also leaves a gap, which the next run closes.
   */
  private async closeGap(stream: CopiedStream, run: ChannelRun, gap: Gap): Promise<boolean> {
    try {
      const channel = await this.options.endpoints.stan.monitoring.channelz(this.channel);
      const isSeenAgain = this.suspectedGap?.from === gap.from && this.suspectedGap.to === gap.to;
      this.suspectedGap = gap;
      if ((channel?.first_seq ?? 0) >= gap.to || isSeenAgain) {
        await this.fill(stream, gap);
        return true;
      }
      run.end({ type: 'stopped' });
    } catch (error) {
      run.end({ type: 'doubt', error: error as Error });
    }
    return false;
  }

  /** Skips to the end of a channel whose uncopied events have all been dropped. */
  private async fillToEnd(): Promise<void> {
    const { endpoints, wanted } = this.options;
    const channel = await endpoints.stan.monitoring.channelz(this.channel);
    const stream = await openClosedStream(endpoints, wanted);
    if (channel?.msgs !== 0 || stream.stage !== 'copying') return;
    const gap = { from: stream.numbering.toStan(stream.lastSequence + 1), to: channel.last_seq + 1 };
    if (gap.to > gap.from) await this.fill(stream, gap);
  }

  private async fill(stream: CopiedStream, { from, to }: Gap): Promise<void> {
    const { endpoints, writer, report, signal } = this.options;
    const { numbering } = stream;
    const numbers = { from: numbering.toStream(from), to: numbering.toStream(to) };
    await fillGap({ jetstream: endpoints.jetstream, writer, signal }, stream, numbers);
    const isOne = to - from === 1;
    const range = isOne ? `event ${from}` : `events ${from} to ${to - 1}`;
    report(`STAN has dropped ${range} of "${this.channel}" before ${isOne ? 'it' : 'they'} could be copied`);
  }
}
