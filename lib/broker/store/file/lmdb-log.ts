import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { basename } from 'node:path';
import { crc32 } from 'node:zlib';

/**
 * A log file begins with this mark and a salt (4 bytes). A record has the salt, its number (6), its length (4), a CRC-32 of
 * all its other bytes (4), and then its changes. A change has the lengths of its key (2) and its row (4), and then both.
 */
const mark = Buffer.from('nestjs-stan log1');
const recordHeadBytes = 18;
const removedLength = 0xffffffff;

/**
 * Reads the two files of a version 2 write-ahead log, and returns the newest row of each key that changed after record
 * `applied`; `undefined` for a removed key. An incomplete last record was never acknowledged, and is left out.
 */
export async function readLog(
  dataFile: string,
  applied: number,
  salts: readonly string[],
): Promise<Map<string, Buffer | undefined>> {
  const records = new Map<number, Buffer>();
  for (const [index, hex] of salts.entries()) {
    const path = `${dataFile}-wal${index}`;
    const file = existsSync(path) ? await readFile(path) : Buffer.alloc(0);
    const salt = Buffer.from(hex, 'hex');
    const head = Buffer.concat([mark, salt]);
    if (!file.subarray(0, head.length).equals(head))
      throw new Error(`its write-ahead log ${basename(path)} is missing or belongs to another data file`);
    // Each pass overwrites a file from its start, so the remains of older records follow the newest ones.
    for (let at = file.indexOf(salt, head.length); at >= 0;) {
      const record = findRecord(file, at);
      if (record !== undefined && record.readUIntBE(4, 6) > applied) records.set(record.readUIntBE(4, 6), record);
      at = file.indexOf(salt, at + (record?.length ?? 1));
    }
  }

  const changes = new Map<string, Buffer | undefined>();
  for (let number = applied + 1; number <= applied + records.size; number += 1) {
    const record = records.get(number);
    if (record === undefined) throw new Error(`record ${number} of its write-ahead log is missing or damaged`);
    for (let at = recordHeadBytes; at < record.length;) {
      const keyEnd = at + 6 + record.readUInt16BE(at);
      const length = record.readUInt32BE(at + 2);
      const row = length === removedLength ? undefined : record.subarray(keyEnd, keyEnd + length);
      changes.set(record.toString('latin1', at + 6, keyEnd), row);
      at = keyEnd + (row?.length ?? 0);
    }
  }
  return changes;
}

function findRecord(file: Buffer, at: number): Buffer | undefined {
  if (at + recordHeadBytes > file.length) return undefined;
  const length = file.readUInt32BE(at + 10);
  if (length < recordHeadBytes || at + length > file.length) return undefined;
  const record = file.subarray(at, at + length);
  const checksum = crc32(record.subarray(recordHeadBytes), crc32(record.subarray(0, 14)));
  return checksum === record.readUInt32BE(14) ? record : undefined;
}
