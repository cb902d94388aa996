import { mkdir, open, stat } from 'node:fs/promises';
import { dirname } from 'node:path';
import { errorText } from '../../../core/errors/describe.js';
import { StanError } from '../../../core/errors/base.js';
import { BrokerStartError } from '../../base/errors.js';
import { RowDamagedError } from './rows.js';
import { StoreFailedError } from './store-failed.error.js';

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

/** Wraps a file system error from opening a store in an error that names the path and the remedy. */
export function asStartError(directory: string, cause: unknown): Error {
  if (cause instanceof StanError) return cause;
  const reason = errorText(cause);
  return new BrokerStartError(
    `the store's directory "${directory}" cannot be used: ${reason}; name a directory that this process may write to`,
    { cause },
  );
}

/** Errors of a file that exists, but has the wrong type or permissions. */
const unusableCodes = ['EISDIR', 'EACCES', 'EPERM', 'EROFS', 'ELOOP', 'ENOTDIR', 'ENXIO'];

/** Awaits writes to the store's files, so that a file system error is not reported as corruption. */
export async function asWritable<T>(dataFile: string, work: Promise<T>): Promise<T> {
  try {
    return await work;
  } catch (cause) {
    if (cause instanceof RowDamagedError || cause instanceof StanError) throw cause;
    const { code } = cause as NodeJS.ErrnoException;
    if (unusableCodes.includes(code ?? '')) throw asStartError(dirname(dataFile), cause);
    throw new StoreFailedError(dirname(dataFile), errorText(cause), { cause });
  }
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
