import { mkdir, open, stat } from 'node:fs/promises';
import { dirname } from 'node:path';
import { errorText } from '../../../core/errors/describe.js';
import { StanError } from '../../../core/errors/base.js';
import { BrokerStartError, StoreCorruptError } from '../../base/errors.js';
import { StoreFailedError } from './store-failed.error.js';
import { StoreLockedError } from './store-locked.error.js';

const sqliteResults = { busy: 5, ioError: 10, corrupt: 11, full: 13, notADatabase: 26 };
const diskFullCodes = ['ENOSPC', 'EDQUOT', 'EFBIG'];

/**
 * Creates the folder and its parents. `mkdir`'s `recursive` option loops forever if a file system keeps returning
 * ENOENT, as /proc does.
 */
export async function makeDirectory(path: string): Promise<void> {
  try {
    await mkdir(path);
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (await isDirectory(path)) return;
    const parent = dirname(path);
    if (code !== 'ENOENT' || parent === path || (await isDirectory(parent))) throw error;
    await makeDirectory(parent);
    await mkdir(path);
  }
}

/** Turns an error of SQLite or the file system, from opening a store, into one that names the path and the remedy. */
export function toOpenError(directory: string, cause: unknown): Error {
  if (cause instanceof StanError) return cause;
  const reason = errorText(cause);
  const { code = '', errcode = 0 } = cause as { code?: string; errcode?: number };
  const result = errcode & 0xff; // the low byte of an extended result code is the primary one
  if (result === sqliteResults.busy) return new StoreLockedError(directory, { cause });
  if (result === sqliteResults.corrupt || result === sqliteResults.notADatabase || cause instanceof SyntaxError)
    return new StoreCorruptError(directory, reason, { cause });
  if (result === sqliteResults.full || result === sqliteResults.ioError || diskFullCodes.includes(code))
    return new StoreFailedError(directory, reason, { cause });
  return new BrokerStartError(
    `the store's directory "${directory}" cannot be used: ${reason}; name a directory that this process may write to`,
    { cause },
  );
}

/** A new file name survives a power loss only if its directory was synced; not every system supports that. */
export async function syncDirectory(path: string): Promise<void> {
  const directory = await open(path, 'r').catch(() => undefined);
  if (directory === undefined) return;
  await directory.sync().catch(() => undefined);
  await directory.close();
}

async function isDirectory(path: string): Promise<boolean> {
  try {
    return (await stat(path)).isDirectory();
  } catch {
    return false; // the caller reports why it could not be made
  }
}
