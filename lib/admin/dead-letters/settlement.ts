import { replaySubject } from '../../core/dead-letters/dead-letter.js';
import { AdminError } from '../../core/errors/admin.js';
import { errorText } from '../../core/errors/describe.js';
import { pauseFor, systemClock } from '../../core/util/clock.js';
import type { DeadLetterActionRequest, DeadLetterActionResult, DeadLetterStep } from '../api/dead-letters.js';
import { getConnectionId } from '../shared/channel-version.js';
import type { AdminContext } from '../shared/context.js';
import type { Deadline } from '../shared/deadline.js';
import { logGroups } from '../shared/log-groups.js';
import type { BrokerConnection } from '../shared/session.js';
import type { Lease } from '../shared/subject-lock.js';
import type { DeadLetterIndex, IndexEntry } from './dead-letter-index.js';
import { takeSteps } from './settle-entries.js';
import type { Step } from './settle-entries.js';

/** One replay or drop. Each selected entry ends up taken, skipped because another command finished it, or remaining. */
export class Settlement {
  private readonly taken: DeadLetterStep[] = [];
  private readonly skipped = new Set<number>();
  private readonly openAtStart: readonly IndexEntry[];
  /** Reading the queue again can clear the index's own flag. */
  private readonly wasIndexFull: boolean;
  /** The connection on which the queue was last read. */
  private connectionId: number | undefined;

  constructor(
    private readonly context: AdminContext,
    private readonly selected: readonly IndexEntry[],
    private readonly setup: SettlementSetup,
  ) {
    this.openAtStart = selected.filter(({ done }) => done === undefined);
    this.wasIndexFull = setup.index.isFull;
    this.connectionId = setup.lock.connectionId;
  }

  async send(steps: Iterable<Step> | AsyncIterable<Step>, deadline: Deadline): Promise<void> {
    const { request, lock, index } = this.setup;
    const isAborted = (): boolean => request.signal?.aborted === true;
    if (request.dryRun === true) {
      for await (const step of steps) this.record([step]);
      return;
    }
    request.onProgress?.(0, this.selected.length);
    if (isAborted()) return;
    await takeSteps(steps, {
      queue: index.subject,
      by: lock.owner,
      digests: new Map(this.selected.map(({ sequence, digest }) => [sequence, digest])),
      after: index.lastSequence,
      onDone: (batch) => {
        this.record(batch);
        request.onProgress?.(this.taken.length, this.selected.length - this.skipped.size);
      },
      omitSettled: (batch) => this.omitSettled(batch, deadline),
      finishBeforeClose: (change) => this.context.session.finishBeforeClose(change),
      publish: (...message) => lock.connection.publish(...message),
      fits: ({ subject, data, headerText = '' }) =>
        data.length <= (lock.connection.driver.maxDataBytes(subject, headerText.length) ?? Infinity),
      shouldStop: () => deadline.isOver || isAborted(),
    }).catch((cause: unknown) => {
      this.logTaken();
      throw toStoppedError(this.omitSkipped(this.selected), this.taken, cause);
    });
  }

  report(): DeadLetterActionResult {
    const { taken, skipped } = this;
    const { lock, index } = this.setup;
    this.logTaken();
    const stored = this.omitSkipped(this.selected).filter(({ sequence }) => index.get(sequence) !== undefined);
    const warnings = [...new Set(lock.warnings)];
    if (skipped.size > 0)
      warnings.push(`another command took over the lock and finished ${skipped.size} of the dead letters`);
    if (this.wasIndexFull || index.isFull)
      warnings.push(`only the oldest ${this.context.limits.indexedEntries} open dead letters were considered`);
    return { done: taken.length, remaining: Math.max(0, stored.length - taken.length), steps: taken, warnings };
  }

  private record(batch: readonly Step[]): void {
    const queue = this.setup.index.subject;
    for (const { sequence, action, send } of batch)
      this.taken.push({ queue, sequence, action, to: send?.subject, bytes: send?.data.length ?? 0 });
  }

  /** A silent command loses its lock: on JetStream when its lease ends, and on STAN after 0.5 s if another one waits. */
  private async omitSettled(batch: readonly Step[], deadline: Deadline): Promise<Step[]> {
    const { session } = this.context;
    const { lease, connection } = this.setup.lock;
    while (lease?.mayBeLost === true) {
      const wasWaiting = lease.hasRival;
      await session.finishBeforeClose(async () => {
        if (!(await lease.retake()) && !lease.hasRival) await this.findSettled();
      });
      if (lease.hasRival && !wasWaiting) session.log('another command is running; waiting for it to finish');
      if (lease.hasRival) await pauseFor(systemClock, retakeEveryMs);
      if (this.setup.request.signal?.aborted === true || (lease.hasRival && deadline.isOver)) return [];
      if (!lease.hasRival) break;
    }
    while (!session.isJetStream && this.connectionId !== getConnectionId(connection.driver)) {
      this.connectionId = getConnectionId(connection.driver);
      await this.findSettled();
    }
    return this.omitSkipped(batch);
  }

  private async findSettled(): Promise<void> {
    this.setup.index.invalidate();
    await this.setup.refreshIndex();
    for (const { sequence, done } of this.openAtStart) if (done !== undefined) this.skipped.add(sequence);
    for (const { sequence } of this.taken) this.skipped.delete(sequence);
  }

  private omitSkipped<Item extends Step | IndexEntry>(items: readonly Item[]): Item[] {
    return items.filter(({ sequence }) => !this.skipped.has(sequence));
  }

  private logTaken(): void {
    const { session } = this.context;
    const { dryRun = false } = this.setup.request;
    const sequences = new Set(this.taken.map(({ sequence }) => sequence));
    const groups = this.selected.filter(({ sequence }) => sequences.has(sequence)).map(({ service }) => service);
    if (this.taken[0]?.action === 'dropped')
      logGroups(session, dryRun ? 'would drop' : 'dropped', 'dead letter', groups);
    else if (this.taken[0]?.to === replaySubject(this.setup.index.subject))
      logGroups(session, dryRun ? 'would receive' : 'will receive', 'dead letter', groups);
  }
}

const retakeEveryMs = 500;

interface SettlementSetup {
  readonly request: DeadLetterActionRequest;
  readonly lock: QueueLock;
  readonly index: DeadLetterIndex;
  readonly refreshIndex: () => Promise<void>;
}

/** The lock on a queue. A dry run has only its connection. */
export interface QueueLock {
  readonly owner: string;
  readonly connection: BrokerConnection;
  readonly lease: Lease | undefined;
  /** The connection's id when the lock was acquired. */
  readonly connectionId: number | undefined;
  readonly waitedMs: number;
  readonly warnings: readonly string[];
}

function toStoppedError(selected: readonly IndexEntry[], taken: readonly DeadLetterStep[], cause: unknown): Error {
  const done = new Set(taken.map(({ sequence }) => sequence));
  const at = selected.find(({ sequence }) => !done.has(sequence))?.sequence ?? 0;
  return new AdminError(
    'STAN_UNAVAILABLE',
    `stopped at dead letter ${at}, after ${taken.length} of ${selected.length}: ${errorText(cause)}; it and the remaining entries stay open`,
    { cause },
  );
}
