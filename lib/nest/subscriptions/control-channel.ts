import { parseDeadLetterRequests, withRequests } from '../../core/dead-letters/dead-letter-requests.js';
import type { DeadLetterRequests } from '../../core/dead-letters/dead-letter-requests.js';
import type { Driver, DriverSubscriptionRequest } from '../../core/driver/driver.js';
import { NewerEventVersionError } from '../../core/errors/delivery.js';
import { parseMovedDurables } from '../../core/instances/moved-durables.js';
import type { MovedDurable } from '../../core/instances/moved-durables.js';
import {
  PauseHistory,
  activePauses,
  encodeChangeHeader,
  encodePauses,
  newerPausesVersion,
  parsePauses,
  pausesVersion,
} from '../../core/instances/pauses.js';
import type { StanPause } from '../../core/instances/pauses.js';
import { isSameRecord, parseSubscriptionRecord, updateRecord } from '../../core/instances/subscription-record.js';
import type { RecordedSubscription } from '../../core/instances/subscription-record.js';
import type { Problem } from '../../core/reports/problems.js';
import { isDoneWithin, systemClock } from '../../core/util/clock.js';

/** How long a start waits for the last event of the control channel. STAN does not report that a channel is empty. */
const emptyAfterMs = 1_000;
/** How long a start waits for that event if the server has reported that there is one. */
const sentAfterMs = 30_000;
/** How long after a reconnect the last event must have arrived again. */
const lostAfterMs = 2_000;
/** How long a start waits for its record to be stored. */
const recordedAfterMs = 2_000;

/** The channel on which a service stores its pauses and its subscriptions; see {@link encodePauses}. */
export class ControlChannel {
  /** The format version of the stored pauses, if only a newer release can read them. */
  private newerVersion: number | undefined;
  private readonly history = new PauseHistory();
  /** The last message that this instance published. */
  private own: Buffer | undefined;
  /** Whether `open()` has found no event. Every start leaves one, so the service has not run under this name before. */
  wasEmpty = false;
  /** The durables that must not be read here. It is up to date when a change of the pauses is reported. */
  moved: readonly MovedDurable[] = [];
  /** Of the last event that the subscription has delivered; 0 before the first. */
  private lastSequence = 0;
  /** True from resubscribing until the last event has arrived again. */
  private mayBeLost = false;
  /** The record in the last message; `undefined` while that is unknown, or is no message of this release's format. */
  private stored: readonly RecordedSubscription[] | undefined;
  /** The subscriptions of this instance. */
  private subscriptions: readonly RecordedSubscription[] = [];
  /** Called when the subscription delivers this instance's last message, with the restoring of concurrent changes. */
  private onReadBack: ((restoring: Promise<void>) => void) | undefined;

  constructor(
    private readonly driver: Driver,
    private readonly subject: string,
    private readonly store: (subject: string, data: Buffer, headerText: string) => Promise<void>,
    /** Called if a concurrent change by another instance could not be restored. */
    private readonly onFailure: (error: unknown) => void,
    /** Kept up to date with the requests of `dead-letters add`, which share this channel. */
    private readonly requests: DeadLetterRequests,
  ) {}

  /** Why this instance ignores the stored pauses; `undefined` if it applies them. */
  get problem(): Problem | undefined {
    if (this.newerVersion === undefined) return undefined;
    const cause =
      `the pauses on "${this.subject}" are of a newer release (version ${this.newerVersion}, this one reads ` +
      `${pausesVersion}) and are ignored here`;
    return { kind: 'setup', cause, remedy: 'start that release' };
  }

  /** Every instance has its own subscription, which starts at the last event. */
  async open(onChange: (paused: readonly StanPause[]) => void): Promise<void> {
    const { promise: first, resolve: found }: PromiseWithResolvers<void> = Promise.withResolvers();
    const restored = this.whenRestored();
    const request: DriverSubscriptionRequest = {
      subject: this.subject,
      queueGroup: undefined,
      durableName: undefined,
      startAt: 'lastReceived',
      ackWaitMs: 30_000,
      maxInFlight: 16,
      manualAck: false,
      resumeAt: () => {
        this.mayBeLost = true;
        return 'lastReceived';
      },
    };
    const { hasEvents } = await this.driver.subscribe(request, ({ data, headerText, sequence }) => {
      // The header names only the last change. After missed messages, the whole list applies.
      const hasMissed = this.lastSequence === 0 || (this.mayBeLost && sequence > this.lastSequence + 1);
      this.lastSequence = sequence;
      this.mayBeLost = false;
      const isOwn = this.own?.equals(data) === true;
      const paused = this.accept(data, hasMissed && !isOwn ? '' : headerText, isOwn);
      if (paused !== undefined) onChange(paused);
      if (isOwn) {
        const restoring = this.restore(this.requests.all.length > parseDeadLetterRequests(data).length);
        this.onReadBack?.(restoring);
      }
      found();
    });
    // JetStream resumes its consumer, and so does not send the last event again.
    if (hasEvents === undefined)
      this.driver.on((event) => {
        if (event.type === 'status' && event.status === 'connected' && this.mayBeLost)
          systemClock.startTimer(lostAfterMs, () => this.storeAgainIfLost()).unref();
      });
    // Even if the event is late, an empty list must not replace the stored pauses.
    if (hasEvents === true) await isDoneWithin(sentAfterMs, first);
    // Publishing to an empty channel saves the next start this wait.
    else if (hasEvents === false || !(await isDoneWithin(emptyAfterMs, first))) {
      this.wasEmpty = true;
      await this.publish([], '');
      // If the last event was only late, it has to be restored before a handler can crash the process.
      if (hasEvents === undefined) await isDoneWithin(sentAfterMs, restored);
    }
  }

  /**
   * Reads the stored pauses without a subscription, if that was rejected or has delivered nothing. Resolves with
   * `undefined` if there is nothing new to apply, and rejects if the channel exists but stays unavailable.
   */
  async readStored(): Promise<readonly StanPause[] | undefined> {
    const isKnown = (): boolean => this.lastSequence > 0 || this.wasEmpty;
    if (isKnown()) return undefined;
    const last = await this.driver.readLastWithRetry?.(this.subject);
    // Without its header, since there may have been several changes since the last read.
    return last === undefined || isKnown() ? undefined : this.accept(last.data, '', false);
  }

  /**
   * Adds this instance's subscriptions to the record, if it lacks them. The commands also work without it, so this never
   * rejects. Await it before any handler starts, since a handler may crash the process.
   */
  async record(subscriptions: readonly RecordedSubscription[]): Promise<void> {
    this.subscriptions = subscriptions;
    if (updateRecord(this.stored ?? [], subscriptions).length === 0) return;
    // The first message of an empty channel may still be on its way back.
    if (this.own !== undefined) await isDoneWithin(recordedAfterMs, this.whenRestored());
    // Without a subscription, a concurrent pause that this message overwrites would not be restored.
    if (this.lastSequence === 0 || this.stored === undefined) return;
    if (isSameRecord(this.stored, this.getRecord(this.history.current))) return;
    const restored = this.whenRestored();
    await isDoneWithin(recordedAfterMs, Promise.all([this.publish(this.history.current, ''), restored]));
  }

  /**
   * Stores the list of pauses. `changed` is the subject that changed, or empty.
   * @throws NewerEventVersionError (STAN_NEWER_EVENT_VERSION) if it would replace pauses of a newer release
   */
  async publish(paused: readonly StanPause[], changed: string): Promise<void> {
    const { subject, newerVersion } = this;
    if (newerVersion !== undefined) throw new NewerEventVersionError(subject, undefined, newerVersion, pausesVersion);
    this.own = encodePauses(paused, this.requests.all, this.getRecord(paused), this.moved);
    await this.store(this.subject, this.own, encodeChangeHeader(this.subject, changed));
  }

  /** The record is cut short if need be, so that it never keeps a pause from being stored. */
  private getRecord(paused: readonly StanPause[]): RecordedSubscription[] {
    const record = updateRecord(this.stored ?? [], this.subscriptions);
    const maxBytes = (this.driver.maxDataBytes(this.subject, 0) ?? Infinity) / 2;
    while (record.length > 0 && encodePauses(paused, this.requests.all, record).length > maxBytes)
      record.length = Math.floor(record.length / 2);
    return record;
  }

  /** A server that has lost its store would show no pause to the commands and to new instances, while this one obeys it. */
  private storeAgainIfLost(): void {
    const paused = activePauses(this.history.current);
    if (this.mayBeLost && paused.length > 0 && this.driver.isReady()) this.publish(paused, '').catch(this.onFailure);
  }

  private whenRestored(): Promise<void> {
    return new Promise((resolve) => (this.onReadBack = resolve));
  }

  /** Takes in a message of the channel, and returns the resulting pauses; `undefined` if the message has none. */
  private accept(data: Buffer, headerText: string, isOwn: boolean): readonly StanPause[] | undefined {
    const paused = parsePauses(data);
    this.newerVersion = newerPausesVersion(data);
    this.stored = paused === undefined ? undefined : (parseSubscriptionRecord(data) ?? []);
    if (paused === undefined) return undefined;
    if (this.driver.isMigrationSource === true) this.moved = parseMovedDurables(data);
    const stored = parseDeadLetterRequests(data);
    // This instance never withdraws a request: its message lacks only those that arrived after it was written.
    this.requests.replace(isOwn ? withRequests(stored, this.requests.unexpired) : stored);
    return this.history.add(paused, headerText);
  }

  /**
   * Each message holds all pauses, so this instance's message may have overwritten a concurrent change. If it has, this
   * publishes the merged list. Never rejects.
   */
  private async restore(lacksRequests: boolean): Promise<void> {
    const missing = this.history.undone() ?? (lacksRequests ? this.history.current : undefined);
    this.own = undefined;
    if (missing !== undefined) await this.publish(missing, '').catch(this.onFailure);
  }
}
