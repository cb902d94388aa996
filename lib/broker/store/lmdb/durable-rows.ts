import { appliedKey, formatKey } from './keys.js';
import { commitRows } from './lmdb-environment.js';
import type { LmdbEnvironment, RowChange } from './lmdb-environment.js';
import type { LmdbMessageLog } from './lmdb-message-log.js';
import { currentFormat, recover, readApplied } from './recover.js';
import type { FoundState } from './recover.js';
import { sealRecord } from './rows.js';
import type { AppliedRow } from './rows.js';
import { asWritable } from './store-directory.js';
import { WriteAheadLog } from './write-ahead-log.js';

/** A checkpoint begins when the log has this size, or this many rows. */
const fullBytes = 4 * 1_024 * 1_024;
const fullRows = 2_000;
/** A larger log waits for the end of the checkpoint. */
const maxBytes = 4 * fullBytes;

/**
 * Writes batches to the write-ahead log, and later many of them to LMDB in one transaction (a checkpoint). LMDB is never
 * ahead of the log, and records of the log are overwritten only after LMDB has synced them.
 */
export class DurableRows {
  private collected = newCollected();
  private checkpoint: Promise<void> | undefined;
  private failure: { readonly cause: unknown } | undefined;
  private isAppending = false;
  private isFinished = false;
  /** True while LMDB refers to the log, which must not be emptied then. */
  private needsLog = true;

  private constructor(
    private readonly environment: LmdbEnvironment,
    private readonly log: WriteAheadLog,
    private readonly onCheckpoint: OnCheckpoint,
  ) {}

  /** Applies what a crash has left in the log to LMDB, and reads everything. */
  static async open(
    environment: LmdbEnvironment,
    dataFile: string,
    onCheckpoint: OnCheckpoint,
  ): Promise<{ rows: DurableRows; found: FoundState }> {
    const applied = await replay(environment, dataFile);
    const found = recover(environment);
    const log = await asWritable(dataFile, beginLog(environment, dataFile, applied));
    return { rows: new DurableRows(environment, log, onCheckpoint), found };
  }

  /** Resolves when the batch is on disk. Call it for one batch at a time. */
  async commit(batch: Batch): Promise<void> {
    if (this.log.byteLength > maxBytes) await this.checkpoint;
    if (this.failure !== undefined) throw this.failure.cause;
    if (this.isFinished) throw new Error('it is being closed');
    this.isAppending = true;
    await this.log.append(batch.changes);
    this.isAppending = false;
    const { rows, written, deleted } = this.collected;
    addNewest(rows, batch.changes);
    for (const [log, lastSequence] of batch.written) written.set(log, lastSequence);
    deleted.push(...batch.deleted);
    this.checkpointWhereDue();
  }

  /**
   * Writes all committed batches to LMDB, so that the log is no longer needed; later commits are refused. Rejects if LMDB
   * could not be written, now or earlier.
   */
  async finish(): Promise<void> {
    this.isFinished = true;
    while (this.checkpoint !== undefined) await this.checkpoint;
    if (this.failure !== undefined) throw this.failure.cause;
    const { rows, ...collected } = this.collected;
    await putInto(this.environment, rows, { record: this.log.lastNumber });
    this.needsLog = false;
    this.onCheckpoint(collected);
  }

  /** Closes the log; batches that LMDB does not have stay in it. */
  async close(): Promise<void> {
    await this.checkpoint;
    await this.log.close(!this.needsLog);
  }

  private checkpointWhereDue(): void {
    const { rows, deleted } = this.collected;
    const isDue = this.log.byteLength >= fullBytes || rows.size >= fullRows || deleted.length > 0;
    if (isDue && this.failure === undefined) this.startCheckpoint();
  }

  /** Does nothing while one is running, since that needs the other file of the log. */
  private startCheckpoint(): void {
    if (this.checkpoint !== undefined) return;
    const { rows, ...collected } = this.collected;
    this.collected = newCollected();
    const applied = { record: this.log.lastNumber, logs: this.log.salts };
    this.log.switchFile();
    this.checkpoint = putInto(this.environment, rows, applied).then(
      () => {
        this.checkpoint = undefined;
        this.onCheckpoint(collected);
        // The log must not switch files while it writes a record.
        if (!this.isAppending) this.checkpointWhereDue();
      },
      (cause: unknown) => {
        this.checkpoint = undefined;
        this.failure = { cause };
      },
    );
  }
}

/** What one flush writes to disk. */
export interface Batch {
  readonly changes: readonly RowChange[];
  /** The last message of each log in this batch. */
  readonly written: ReadonlyMap<LmdbMessageLog, number>;
  /** Channels whose tombstones are among the changes. */
  readonly deleted: readonly number[];
}

/** Batches that are in the log, but not yet in LMDB. */
interface Collected {
  /** The newest row of each key, by its bytes. */
  readonly rows: Map<string, RowChange>;
  readonly written: Map<LmdbMessageLog, number>;
  readonly deleted: number[];
}

/** Called when LMDB has the batches: their messages can be read, and rows of deleted channels removed. */
export type OnCheckpoint = (collected: Omit<Collected, 'rows'>) => void;

/** Applies records that only the log has to LMDB; returns up to which record LMDB has everything. */
async function replay(environment: LmdbEnvironment, dataFile: string): Promise<AppliedRow> {
  const applied = readApplied(environment);
  if (applied === undefined) await asWritable(dataFile, WriteAheadLog.assertUnused(dataFile));
  if (applied?.logs === undefined) return applied ?? { record: 0 };
  const { record, logs } = applied;
  const records = await asWritable(dataFile, WriteAheadLog.read(dataFile, record, logs));
  if (records.length === 0) return applied;
  const now = { record: record + records.length, logs };
  const rows = collectNewest(records.flatMap(({ changes }) => changes));
  await asWritable(dataFile, putInto(environment, rows, now));
  return now;
}

/** Records in LMDB which log belongs to it, before the first write: without it, or with another log, data would be lost. */
async function beginLog(environment: LmdbEnvironment, dataFile: string, applied: AppliedRow): Promise<WriteAheadLog> {
  const { record, logs } = applied;
  const log = await WriteAheadLog.begin(dataFile, record, logs);
  if (logs !== undefined) return log;
  try {
    await putInto(environment, collectNewest([{ key: formatKey, row: sealRecord(currentFormat) }]), {
      record,
      logs: log.salts,
    });
    return log;
  } catch (error) {
    await log.close(false);
    throw error;
  }
}

function newCollected(): Collected {
  return { rows: new Map(), written: new Map(), deleted: [] };
}

function collectNewest(changes: readonly RowChange[]): Map<string, RowChange> {
  const newest = new Map<string, RowChange>();
  addNewest(newest, changes);
  return newest;
}

function addNewest(rows: Map<string, RowChange>, changes: readonly RowChange[]): void {
  for (const change of changes) rows.set(change.key.toString('latin1'), change);
}

/** Writes rows in one transaction; resolves when they are on disk and can be read. */
async function putInto(environment: LmdbEnvironment, rows: Map<string, RowChange>, applied: AppliedRow): Promise<void> {
  addNewest(rows, [{ key: appliedKey, row: sealRecord(applied) }]);
  await commitRows(environment, rows.values());
}
