import { close, constants, fdatasync, ftruncate, open, write } from 'node:fs';
import { open as openHandle } from 'node:fs/promises';
import { promisify } from 'node:util';
import { basename, dirname } from 'node:path';
import { encodeRecord, fileHead, fileHeadBytes, newSalt, decodeRecords, readSalt } from './log-record.js';
import type { RowChange } from './lmdb-environment.js';
import type { LogRecord } from './log-record.js';
import { RowDamagedError } from './rows.js';
import type { LogSalts } from './rows.js';
import { syncDirectory } from './store-directory.js';

// Plain descriptors, since Node warns if an open FileHandle is garbage-collected, as with a broker that was never closed.
const openDescriptor = promisify(open);
const closeDescriptor = promisify(close);
const writeDescriptor = promisify(write);
const syncDescriptor = promisify(fdatasync);
const truncateDescriptor: (descriptor: number, bytes: number) => Promise<void> = promisify(ftruncate);

/** With this flag of Linux a write returns when its bytes are on disk; on other systems a sync follows each write. */
const syncedWrites = process.platform === 'linux' ? constants.O_DSYNC : 0;

/**
 * Makes a batch safe with one write and one sync, where LMDB alone needs two syncs. It has two files: while the batches of
 * one are written to LMDB, the other one takes new batches.
 */
export class WriteAheadLog {
  /** The salts of its two files, by which the data file identifies them. */
  readonly salts: LogSalts;

  private constructor(
    private current: LogFile,
    private other: LogFile,
    private last: number,
  ) {
    this.salts = [current.salt.toString('hex'), other.salt.toString('hex')];
  }

  /**
   * Reads the records that are not yet in the data file, in order. `applied` is the last record that the data file has;
   * `salts` identify the files that belong to it. An incomplete last record is left out, as after a loss of power.
   * @throws RowDamagedError if a record or a file is missing, or if a file is no such log
   */
  static async read(dataFile: string, applied: number, salts?: LogSalts): Promise<LogRecord[]> {
    const paths = getLogPaths(dataFile);
    const files = await Promise.all(paths.map(readIfExists));
    for (const [index, salt] of (salts ?? []).entries()) assertSalt(paths[index] ?? dataFile, files[index], salt);
    const records = files.flatMap(decodeRecords).filter(({ number }) => number > applied);
    records.sort((a, b) => a.number - b.number);
    for (const [index, { number }] of records.entries()) {
      const expected = applied + index + 1;
      if (number !== expected) {
        throw new RowDamagedError(`record ${expected} of its write-ahead log is missing or damaged`);
      }
    }
    return records;
  }

  /**
   * Checks that a new data file has no log.
   * @throws RowDamagedError if there is the log of another data file
   */
  static async assertUnused(dataFile: string): Promise<void> {
    const files = await Promise.all(getLogPaths(dataFile).map(readIfExists));
    if (files.some((file) => decodeRecords(file).length > 0))
      throw new RowDamagedError('its write-ahead log is there, and the data file that belongs to it is not');
  }

  /**
   * Opens the log for writing after record `last`, up to which the data file has everything. Without `salts` the files are
   * created, and the caller records their salts in the data file.
   */
  static async begin(dataFile: string, last: number, salts?: LogSalts): Promise<WriteAheadLog> {
    const [one, two] = getLogPaths(dataFile);
    const first = await openFile(one, salts?.[0]);
    try {
      const log = new WriteAheadLog(first, await openFile(two, salts?.[1]), last);
      if (salts === undefined) await syncDirectory(dirname(dataFile));
      return log;
    } catch (error) {
      await closeDescriptor(first.descriptor);
      throw error;
    }
  }

  get lastNumber(): number {
    return this.last;
  }

  /** The size of the current file. */
  get byteLength(): number {
    return this.current.position;
  }

  /** Resolves when the batch is on disk. Call it for one batch at a time. */
  async append(changes: readonly RowChange[]): Promise<void> {
    const { descriptor, salt, position } = this.current;
    const record = encodeRecord(salt, this.last + 1, changes);
    await writeSynced(descriptor, record, position);
    this.current.position += record.length;
    this.last += 1;
  }

  /** Continues in the other file, whose records must already be in the data file. */
  switchFile(): void {
    [this.current, this.other] = [this.other, this.current];
    this.current.position = fileHeadBytes;
  }

  /** `isApplied` is true if the data file has everything: then the files are emptied. */
  async close(isApplied: boolean): Promise<void> {
    for (const { descriptor } of [this.current, this.other]) {
      if (isApplied) await truncateDescriptor(descriptor, 0).catch(() => undefined);
      await closeDescriptor(descriptor);
    }
  }
}

/** One of the two files. They are written in turn, each time from the start. */
interface LogFile {
  readonly descriptor: number;
  readonly salt: Buffer;
  /** The position of the next record. */
  position: number;
}

function getLogPaths(dataFile: string): [string, string] {
  return [`${dataFile}-wal0`, `${dataFile}-wal1`];
}

/** Also opens the file for writing, so that a read-only file is refused before anything is changed. */
async function readIfExists(path: string): Promise<Buffer> {
  try {
    const file = await openHandle(path, 'r+');
    try {
      return await file.readFile();
    } finally {
      await file.close();
    }
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return Buffer.alloc(0);
    throw error;
  }
}

function assertSalt(path: string, file: Buffer | undefined, salt: string): void {
  if (file !== undefined && readSalt(file)?.toString('hex') === salt) return;
  throw new RowDamagedError(`its write-ahead log ${basename(path)} is missing or belongs to another data file`);
}

/** Opens a file whose records are in the data file, to overwrite it from the start; without a salt it creates the file. */
async function openFile(path: string, knownSalt: string | undefined): Promise<LogFile> {
  const salt = knownSalt === undefined ? newSalt() : Buffer.from(knownSalt, 'hex');
  const making = knownSalt === undefined ? constants.O_CREAT | constants.O_TRUNC : 0;
  const descriptor = await openDescriptor(path, constants.O_RDWR | making | syncedWrites, 0o664);
  try {
    if (knownSalt === undefined) await writeSynced(descriptor, fileHead(salt), 0);
    return { descriptor, salt, position: fileHeadBytes };
  } catch (error) {
    await closeDescriptor(descriptor);
    throw error;
  }
}

async function writeSynced(descriptor: number, bytes: Buffer, position: number): Promise<void> {
  await writeAll(descriptor, bytes, position);
  if (syncedWrites === 0) await syncDescriptor(descriptor);
}

/** A single write may write fewer bytes, for example if the disk is full. */
async function writeAll(descriptor: number, bytes: Buffer, position: number): Promise<void> {
  let written = 0;
  while (written < bytes.length) {
    const { bytesWritten } = await writeDescriptor(
      descriptor,
      bytes,
      written,
      bytes.length - written,
      position + written,
    );
    written += bytesWritten;
  }
}
