import { access, constants, open, stat } from 'node:fs/promises';

const metaBytes = 160;
const MAGIC = 0xbeefc0de;
const magicAt = 24;
const pageSizeAt = 48;
const lastPageAt = 144;
const transactionAt = 152;

/**
 * Describes the damage that the two meta pages of an LMDB data file reveal, or returns `undefined`. LMDB maps the file
 * and trusts it: reading a page beyond the end of a truncated file would kill the process with SIGBUS.
 */
export async function findDamage(path: string): Promise<string | undefined> {
  const file = await open(path, 'r');
  try {
    const { size } = await file.stat();
    const first = Buffer.alloc(metaBytes);
    await file.read(first, 0, metaBytes, 0);
    const pageSize = first.readUInt32LE(pageSizeAt);
    if (first.readUInt32LE(magicAt) !== MAGIC || !isPageSize(pageSize)) return 'it is not an LMDB file';
    if (size < 2 * pageSize) return 'it ends within its meta pages';
    const second = Buffer.alloc(metaBytes);
    await file.read(second, 0, metaBytes, pageSize);
    if (second.readUInt32LE(magicAt) !== MAGIC) return 'its second meta page is damaged';
    return findTruncation(size, pageSize, first, second);
  } finally {
    await file.close();
  }
}

/**
 * The size of a file, or 0 if it is missing. Rejects anything but a regular file: a directory at the path of LMDB's lock
 * file kills the process with SIGSEGV, and a named pipe blocks forever.
 */
export async function getFileSize(path: string): Promise<number> {
  const found = await stat(path).catch((error: unknown) => {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw error;
  });
  if (found === undefined) return 0;
  if (!found.isFile()) throw new Error(`"${path}" is not a file`);
  await access(path, constants.R_OK | constants.W_OK);
  return found.size;
}

function findTruncation(size: number, pageSize: number, first: Buffer, second: Buffer): string | undefined {
  const isFirstNewer = first.readBigUInt64LE(transactionAt) > second.readBigUInt64LE(transactionAt);
  const lastPage = (isFirstNewer ? first : second).readBigUInt64LE(lastPageAt);
  const needed = (lastPage + 1n) * BigInt(pageSize);
  return BigInt(size) < needed ? `it has ${size} bytes of ${String(needed)}: it was cut short` : undefined;
}

function isPageSize(value: number): boolean {
  return value >= 256 && value <= 65_536 && (value & (value - 1)) === 0;
}
