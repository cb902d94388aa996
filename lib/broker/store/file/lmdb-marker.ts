import { open, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { inflateSync } from 'node:zlib';
import { StoreCorruptError } from '../../base/errors.js';
import { syncDirectory } from './store-directory.js';
import { getFileSize } from './lmdb-file-check.js';

/** The data file of format versions 1 and 2. After an import, the marker has this name. */
export const lmdbFile = 'broker.mdb';

/**
 * The marker, deflated: an LMDB file whose only row is the stamp `{"format":"nestjs-stan broker","version":3}`. It records
 * that the data is in SQLite now, and makes releases up to 2.0.0 refuse the directory. 3.0.0 wrote it to every directory.
 */
const deflatedMarker =
  'eNrt1zEKwjAUxvGXTN3qBQTJrDi4ZRIEb+ABKkRQsYWkuIi38BJuPYF4Eq/gESpIK1QRBUUc/r8h4T1CAnnTJ3Ivuq6n4/mgG/2qaolEQ3mprM' +
  'ib6vNKAAAAAADAt6mf5H/19D3VvP22131b7vZMCQAAAACAz+iHXK5FSxEXMX8DAAAAAMC/6Vcpfjxqh8nGzDK/SnJjTepCvgi9kCdpZ+qzpfOm' +
  'a9bOh3mWGjvYXgCltTQv';

/** Classifies the file with that name. An empty file counts as missing. */
export async function inspectLmdbFile(directory: string): Promise<'nothing' | 'marker' | 'store'> {
  const path = join(directory, lmdbFile);
  if ((await getFileSize(path)) === 0) return 'nothing';
  const marker = getMarker();
  const file = await open(path, 'r');
  try {
    const { buffer } = await file.read(Buffer.alloc(marker.length), 0, marker.length, 0);
    return buffer.equals(marker) ? 'marker' : 'store';
  } finally {
    await file.close();
  }
}

/** Refuses to start empty beside the write-ahead log of a version 2 store whose data file is gone. */
export async function assertNoLog(directory: string): Promise<void> {
  const path = join(directory, lmdbFile);
  if ((await getFileSize(`${path}-wal0`)) + (await getFileSize(`${path}-wal1`)) > 0)
    throw new StoreCorruptError(directory, `it has a write-ahead log, but its data file ${lmdbFile} is missing`);
}

/** Atomically replaces the LMDB file. */
export async function writeMarker(directory: string): Promise<void> {
  const path = join(directory, lmdbFile);
  await writeFile(`${path}-marker`, getMarker(), { flush: true });
  await rename(`${path}-marker`, path);
  await syncDirectory(directory);
}

function getMarker(): Buffer {
  return inflateSync(Buffer.from(deflatedMarker, 'base64'));
}
