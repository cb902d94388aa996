import { setImmediate } from '../../base/real-timers.js';

/** Which keys to read. */
export interface KeyRange {
  readonly start?: Buffer;
  /** Not included. */
  readonly end?: Buffer;
  readonly limit?: number;
}

/**
 * The subset of lmdb's API that the store uses. It is declared here because the package, with its types, is optional.
 */
export interface LmdbEnvironment {
  getBinary(key: Buffer): Buffer | undefined;
  getRange(range: KeyRange): Iterable<{ key: Buffer; value: Buffer }>;
  getKeys(range: KeyRange): Iterable<Buffer>;
  /** Runs `fill` at once; its puts and removes are one transaction. Resolves when that is on the disk. */
  batch(fill: () => void): Promise<boolean>;
  put(key: Buffer, row: Buffer): Promise<boolean>;
  remove(key: Buffer): Promise<boolean>;
  /** The next read sees every commit so far. */
  resetReadTxn(): void;
  close(): Promise<void>;
}

/** One row to write; without a row its key is removed. */
export interface RowChange {
  readonly key: Buffer;
  readonly row: Buffer | undefined;
}

/** The part of the package `lmdb` that opens a file. */
export interface LmdbPackage {
  readonly open: (options: object) => LmdbEnvironment;
}

/** Imports lmdb, an optional peer: when a file store is opened and not before. */
export async function importLmdb(): Promise<LmdbPackage> {
  return import('lmdb') as Promise<unknown> as Promise<LmdbPackage>; // its overloads ask for a type per option set
}

/** Opens the data file. A commit resolves only when it is on the disk: no overlapping sync, one fsync per batch. */
export function openEnvironment(lmdb: LmdbPackage, path: string): LmdbEnvironment {
  return lmdb.open({
    path,
    noSubdir: true,
    encoding: 'binary',
    keyEncoding: 'binary',
    overlappingSync: false,
    cache: false,
    // The store makes its own batches. lmdb's hold a promise that cannot be caught: on a full disk it ends the process.
    eventTurnBatching: false,
  });
}

/** Writes rows in one transaction; resolves when they are on the disk and can be read. */
export async function commitRows(environment: LmdbEnvironment, changes: Iterable<RowChange>): Promise<void> {
  try {
    await environment.batch(() => {
      for (const { key, row } of changes) {
        // If a write fails, its batch rejects with the reason.
        if (row !== undefined) environment.put(key, row).catch(silenceDetails);
        else environment.remove(key).catch(silenceDetails);
      }
    });
  } catch (error) {
    throw await unwrapCommitError(error);
  }
  environment.resetReadTxn();
}

/** lmdb's own error says only that a commit failed, and has a promise that rejects with the reason in the same turn. */
async function unwrapCommitError(error: unknown): Promise<unknown> {
  const { commitError } = (error ?? {}) as { readonly commitError?: unknown };
  if (!(commitError instanceof Promise)) return error;
  const endOfTurn = new Promise((resolve) => {
    setImmediate(resolve, error);
  });
  return Promise.race([commitError.catch((reason: unknown) => reason), endOfTurn]);
}

/** lmdb attaches the reason to its error as a promise; if nothing handles it, its rejection ends the process. */
export function silenceDetails(cause: unknown): void {
  const { commitError } = (cause ?? {}) as { readonly commitError?: unknown };
  if (commitError instanceof Promise) commitError.catch(() => undefined);
}
