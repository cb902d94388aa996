import { crc32 } from 'node:zlib';
import { findDamage } from './lmdb-file-check.js';
import { readLog } from './lmdb-log.js';

/** The part of the package `lmdb` that the import uses. It is declared here because the package is optional. */
export interface LmdbPackage {
  readonly open: (options: object) => LmdbEnvironment;
}

interface LmdbEnvironment {
  /** Only lmdb 3 returns a `Buffer`. */
  getBinary(key: Buffer): Uint8Array | undefined;
  getKeys(range: object): Iterable<Buffer>;
  close(): Promise<void>;
}

/**
 * The rows of a store of format version 1 or 2, including the changes that only its write-ahead log has. Nothing is written.
 * Keys are latin1 strings, which sort as their bytes do; numbers in them are big-endian. A value begins with the CRC-32 of
 * its rest.
 *
 * | key | value |
 * |---|---|
 * | `F` | the format stamp |
 * | `A` | version 2: the last log record that the file has, and the salts of the log's files unless it was closed |
 * | `V` | the server |
 * | `C` client id | a client |
 * | `H` channel (4 bytes) | a channel's name and its first and last sequence |
 * | `M` channel, sequence (8) | version 1: a message; version 2: a block of messages that ends with this sequence |
 * | `S` channel, id (8) | a subscription |
 * | `P` channel, id, number (8) | version 1: an unacked sequence; version 2: a bitmap of 1,024 sequences |
 *
 * A deleted channel has no `H` row, but may still have others.
 */
export class LmdbRows {
  version = 2;
  private changes = new Map<string, Buffer | undefined>();
  private groups = new Map<string, string[]>();

  private constructor(private readonly environment: LmdbEnvironment) {}

  static async open(lmdb: LmdbPackage, path: string): Promise<LmdbRows> {
    const damage = await findDamage(path);
    if (damage !== undefined) throw new Error(damage);
    const options = { path, noSubdir: true, encoding: 'binary', keyEncoding: 'binary', overlappingSync: false };
    const rows = new LmdbRows(lmdb.open(options));
    try {
      await rows.load(path);
      return rows;
    } catch (error) {
      await rows.close();
      throw error;
    }
  }

  /** The keys of a kind, in order. For `M`, `S` and `P`, the prefix includes the channel. */
  keys(prefix: string): readonly string[] {
    return this.groups.get(prefix) ?? [];
  }

  /** A value without its checksum. */
  read(key: string, what: string): Buffer {
    const bytes = this.changes.get(key) ?? this.environment.getBinary(Buffer.from(key, 'latin1'));
    if (bytes === undefined) throw new Error(`${what} is missing`);
    const row = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
    const body = row.subarray(4);
    if (row.length < 4 || crc32(body) !== row.readUInt32BE()) throw new Error(`${what} has a wrong checksum`);
    return body;
  }

  readJson(key: string, what: string): unknown {
    return JSON.parse(this.read(key, what).toString());
  }

  close(): Promise<void> {
    return this.environment.close();
  }

  private async load(path: string): Promise<void> {
    const keys = new Set(Array.from(this.environment.getKeys({}), (key) => key.toString('latin1')));
    if (keys.size === 0) return; // its broker was killed during its first start
    const stamp = this.readJson('F', "a broker's format stamp") as { format: string; version: number };
    if (stamp.format !== 'nestjs-stan broker' || (stamp.version !== 1 && stamp.version !== 2))
      throw new Error(`its format is "${stamp.format}", version ${stamp.version}, and only versions 1 and 2 use LMDB`);
    this.version = stamp.version;
    if (this.version === 2) {
      const { record, logs } = this.readJson('A', 'the position in its write-ahead log') as {
        record: number;
        logs?: string[];
      };
      if (logs !== undefined) this.changes = await readLog(path, record, logs);
    }
    for (const [key, row] of this.changes) {
      if (row === undefined) keys.delete(key);
      else keys.add(key);
    }
    this.groups = Map.groupBy([...keys].sort(), (key) => key.slice(0, /^[MSP]/.test(key) ? 5 : 1));
  }
}
