import type { Driver } from '../driver/driver.js';
import { inTransaction } from '../exactly-once/gated-handler.js';
import type { SubscriptionDetails } from '../reports/channel-info.js';
import type { StanEventStore } from '../store/event-store.js';
import type { Clock } from '../util/clock.js';
import { encodeCronEvent, parseCronEvent } from './cron-event.js';
import type { EncodedCronEvent } from './cron-event.js';
import type { CronSchedule } from './cron-schedule.js';

/**
 * The subject of a schedule, which stores each due time once. Its last event shows what has been published, however long
 * ago. Simultaneous copies are dropped by JetStream, by their id; on STAN a record in the event store prevents them.
 */
export class CronChannel {
  /** The transactions for one due time that have not ended. */
  private open = { dueAt: '', count: 0 };
  private skipped = { lastMs: NaN, count: 0 };

  constructor(private readonly setup: CronChannelSetup) {}

  /** The due times that were skipped because the previous run had not ended. */
  get skippedCount(): number {
    return this.skipped.count;
  }

  /** The time up to which this schedule has been published; `undefined` if it is new or has changed. */
  async readPosition(): Promise<number | undefined> {
    const last = await this.readLast();
    return last === undefined || last.isOfOtherSchedule ? undefined : last.timeMs;
  }

  /**
   * Publishes a due time, unless the subject already has it or a later event.
   * @param assertCurrent - throws once the attempt is too old to rely on what it has read
   */
  async publishOnce(dueMs: number, assertCurrent: () => void): Promise<void> {
    const dueAt = new Date(dueMs).toISOString();
    const isMissing = async (): Promise<boolean> => ((await this.readLast())?.timeMs ?? -Infinity) < dueMs;
    const { store, subject, schedule, warn } = this.setup;
    const publish = (): Promise<void> => publishAttempt(this.setup, subject, encodeCronEvent(subject, schedule, dueAt));
    // Checked first: the run that keeps the job busy may be this due time, published by another instance.
    const isOverlap = await this.wasBusySince(dueMs);
    // A read on STAN takes a subscription, so only the holder of the lock reads. A retry reads without the lock, since
    // another instance may have published while this one could not get it.
    const readsFirst = store === undefined || isOverlap || this.open.dueAt === dueAt;
    if (readsFirst && !(await isMissing())) return;
    assertCurrent();
    if (isOverlap) {
      if (this.skipped.lastMs !== dueMs) this.skipped = { lastMs: dueMs, count: this.skipped.count + 1 };
      warn(`skipped the run of "${subject}" at ${dueAt}, because the previous run had not ended`);
      return;
    }
    if (store === undefined) return publish();
    await this.whileLocked(store, dueAt, async () => {
      // An attempt that expired while it waited for a connection must release it at once, or later ones expire too.
      assertCurrent();
      // The previous holder of the lock may have published, and then failed to commit.
      if (!(await isMissing())) return;
      assertCurrent();
      await publish();
    });
  }

  /**
   * A run that was acked after the due time counts too, or a restart would make up a time that was skipped. If the
   * server was not timing acks at the due time, the ack may be older than it looks, so the job runs.
   */
  private async wasBusySince(dueMs: number): Promise<boolean> {
    const { readDurable, clock } = this.setup;
    if (readDurable === undefined) return false;
    const sinceDueMs = clock.epochMs() - dueMs;
    const { total = 0, sinceAckMs = Infinity, acksTimedForMs = 0 } = (await readDurable()) ?? {};
    // The server has measured both at some time during the request, so each is compared with the stricter end.
    return total > 0 || (sinceAckMs < sinceDueMs && acksTimedForMs > clock.epochMs() - dueMs);
  }

  private async readLast(): Promise<ReturnType<typeof parseCronEvent> | undefined> {
    const { driver, subject, schedule, clock, emptyAfterMs } = this.setup;
    const event = await driver.readLast(subject, emptyAfterMs);
    if (event === undefined) return undefined;
    const last = parseCronEvent(event, schedule);
    if (last.timeMs <= clock.epochMs() + maxClockSkewMs) return last;
    throw new Error(
      `its last event is dated ${new Date(last.timeMs).toISOString()}, which is in the future; correct the clock of ` +
        'this instance or of the publisher, and emit { dueAt } to the subject to reset the schedule',
    );
  }

  /** Runs `work` unless another transaction has recorded the due time. */
  private async whileLocked(store: StanEventStore, dueAt: string, work: () => Promise<void>): Promise<void> {
    const { service, subject } = this.setup;
    if (this.open.dueAt !== dueAt) this.open = { dueAt, count: 0 };
    const { open } = this;
    // Each transaction that waits for the lock takes a connection from the pool that handlers use too.
    if (open.count >= maxOpenTransactions)
      throw new Error('the event store does not respond, or a hung instance has a transaction open for this due time');
    open.count += 1;
    await inTransaction(store, 'record a due time', async (tx, run) => {
      if (await store.recordInbox(tx, `${service}/${subject}#cron`, dueAt, Date.now())) await run(work);
    }).finally(() => (open.count -= 1));
  }
}

/** A single attempt: resending after a lost ack would store a second copy on STAN. */
export function publishAttempt(
  { driver, realTime }: Pick<CronChannelSetup, 'driver' | 'realTime'>,
  subject: string,
  { data, headerText }: EncodedCronEvent,
): Promise<void> {
  return new Promise((resolve, reject) => {
    const timer = realTime.startTimer(ackTimeoutMs, () => {
      driver.checkServer?.(subject);
      reject(new Error(`the server sent no ack within ${ackTimeoutMs} ms`));
    });
    timer.unref();
    const done: Parameters<Driver['publish']>[2] = (error) => {
      timer.cancel();
      if (error === undefined) resolve();
      else reject(error.cause);
    };
    // The event has its own id, so the driver does not use this one to deduplicate.
    driver.publish(subject, data, done, headerText, 0);
  });
}

export interface CronChannelSetup {
  readonly subject: string;
  readonly service: string;
  readonly schedule: CronSchedule;
  readonly driver: Pick<Driver, 'isReady' | 'readLast' | 'publish' | 'checkServer'>;
  /** See `Driver.readLast()`. */
  readonly emptyAfterMs: number;
  /** Set if the broker does not deduplicate. */
  readonly store: StanEventStore | undefined;
  /** Set with `noOverlap`. The durable is shared, so it shows the runs of all instances. */
  readonly readDurable?: (() => Promise<SubscriptionDetails | undefined>) | undefined;
  readonly warn: (text: string) => void;
  /** The clock of the due times. */
  readonly clock: Pick<Clock, 'epochMs' | 'startTimer'>;
  /** The clock of timeouts and retries. */
  readonly realTime: Clock;
}

/** Clocks that differ by more than this are reported, since a time in the future would silence the schedule. */
export const maxClockSkewMs = 60_000;

const ackTimeoutMs = 5_000;

/** A second transaction gets past a dead connection of the first. */
const maxOpenTransactions = 2;
