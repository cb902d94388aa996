// @module-tag slow
import {
  chmodSync,
  copyFileSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { open } from 'lmdb';
import { describe, expect, it } from 'vitest';
import { FileStore } from '../../../../../lib/broker/store/file/file-store.js';
import { hideLmdb, readState, unpackStore } from '../../../../released/file-store/unpack.js';

const stores = ['1/closed', '1/killed', '2/closed', '2/killed', '2-by-2.0.0/closed', '2-by-2.0.0/killed'] as const;

describe('a store of format version 1 or 2', () => {
  it.each(stores)('is imported once, with all its data, and its files are kept: %s', async (name) => {
    const { directory, file, state } = unpackStore(name);
    const before = readFiles(directory);
    const kept = `broker.mdb-layout${name[0]}`;
    const lines: string[] = [];
    expect(await stateIn(directory, (line) => lines.push(line))).toEqual(state);
    expect(await stateIn(directory, (line) => lines.push(line)), 'when it is opened again').toEqual(state);
    expect(lines).toEqual([
      expect.stringContaining('importing it'),
      expect.stringContaining(`imported 54 events of 3 channels. The old data file is now ${kept}`),
    ]);
    renameSync(join(directory, kept), file);
    expect(readFiles(directory)).toEqual(before);
  });

  it.each(['1/closed', '2/killed'] as const)('accepts new events: %s', async (name) => {
    const { directory } = unpackStore(name);
    const store = new FileStore({ directory });
    const orders = findChannel(await store.open(), 'order:placed');
    orders?.append(22, 2n ** 62n, Buffer.from('new'));
    await store.close();
    const after = findChannel(await store.open(), 'order:placed');
    expect(after?.count).toBe(22);
    await store.close();
  });

  it('passes on its file permissions', async () => {
    const { directory, file } = unpackStore('1/closed');
    chmodSync(file, 0o600);
    await stateIn(directory);
    expect(statSync(join(directory, 'broker.sqlite')).mode & 0o777).toBe(0o600);
  });

  it('names the package to install when lmdb is missing, and is left unchanged', async () => {
    const { directory, state } = unpackStore('2/killed');
    const before = readFiles(directory);
    const restoreLmdb = hideLmdb();
    await expect(new FileStore({ directory }).open()).rejects.toMatchObject({
      code: 'STAN_BROKER_START_FAILED',
      packageName: 'lmdb',
      message: expect.stringMatching(/npm install lmdb. Only this one-time import needs/) as string,
      cause: expect.any(Error) as Error,
    });
    expect(readFiles(directory)).toEqual(before);
    restoreLmdb();
    expect(await stateIn(directory)).toEqual(state);
  });

  it('is imported again after a rollback only once the newer store is moved away, and overwrites no backup', async () => {
    const { directory, file, state } = unpackStore('2/killed');
    await stateIn(directory);
    copyFileSync(`${file}-layout2`, file);
    await expect(stateIn(directory)).rejects.toThrow(/it has two stores.*move broker\.sqlite\* away/);
    rmSync(join(directory, 'broker.sqlite'));
    expect(await stateIn(directory)).toEqual(state);
    expect(readFileSync(`${file}-layout2-2`).equals(readFileSync(`${file}-layout2`))).toBe(true);
  });

  it('is rejected when the file that it was imported into is gone', async () => {
    const { directory } = unpackStore('2/closed');
    await stateIn(directory);
    rmSync(join(directory, 'broker.sqlite'));
    await expect(stateIn(directory)).rejects.toThrow('broker.sqlite is missing');
  });

  it('drops the remains of deleted channels', async () => {
    const { directory, file, state } = unpackStore('1/closed');
    const channel = Buffer.from([0, 0, 0, 9]);
    await edit(file, async (rows) => {
      await rows.put(Buffer.concat([Buffer.from('D'), channel]), Buffer.alloc(0));
      await rows.put(Buffer.concat([Buffer.from('M'), channel, Buffer.alloc(8, 1)]), Buffer.from('the rest'));
    });
    expect(await stateIn(directory)).toEqual(state);
  });

  it('is imported once when several stores open it concurrently', async () => {
    const { directory, state } = unpackStore('1/killed');
    const rivals = Array.from({ length: 4 }, () => new FileStore({ directory }));
    const outcomes = await Promise.allSettled(rivals.map((rival) => rival.open()));
    expect(outcomes.map(({ status }) => status).sort()).toEqual(['fulfilled', 'rejected', 'rejected', 'rejected']);
    for (const outcome of outcomes) {
      if (outcome.status === 'rejected') expect(outcome.reason).toMatchObject({ code: 'STAN_BROKER_START_FAILED' });
    }
    await Promise.all(rivals.map((rival) => rival.close()));
    expect(await stateIn(directory)).toEqual(state);
  });

  it('is rejected when its lock file is a directory, which would crash lmdb', async () => {
    const { directory, file } = unpackStore('2/closed');
    mkdirSync(`${file}-lock`);
    await expect(stateIn(directory)).rejects.toThrow('broker.mdb-lock" is not a file');
  });
});

describe('a damaged store of format version 1 or 2', () => {
  const messageKeys = (rows: Rows) => [...rows.getKeys({ start: Buffer.from('M'), end: Buffer.from('N') })];
  const cases: [string, (typeof stores)[number], RegExp, (file: string) => unknown][] = [
    ['a file of another kind', '2/closed', /not an LMDB file/, (file) => writeFileSync(file, 'text\n'.repeat(1_000))],
    ['a truncated file', '2/closed', /cut short/, (file) => truncateSync(file, statSync(file).size / 2)],
    [
      'no format stamp',
      '2/closed',
      /format stamp is missing/,
      (file) => edit(file, (rows) => rows.remove(Buffer.from('F'))),
    ],
    [
      'a changed message',
      '1/closed',
      /wrong checksum/,
      (file) => edit(file, (rows) => rows.put(messageKeys(rows)[5]!, Buffer.from('changed'))),
    ],
    [
      'a missing message',
      '1/closed',
      /message \d+ of channel .* is missing/,
      (file) => edit(file, (rows) => rows.remove(messageKeys(rows)[5]!)),
    ],
    [
      'a missing last message',
      '2/closed',
      /ends at 2 and not at 3/,
      (file) => edit(file, (rows) => rows.remove(messageKeys(rows).at(-1)!)),
    ],
    ['a missing log', '2/killed', /broker\.mdb-wal0 is missing/, (file) => rmSync(`${file}-wal0`)],
    [
      'a damaged log record',
      '2/killed',
      /record 1 of its write-ahead log/,
      (file) => writeFileSync(`${file}-wal0`, readFileSync(`${file}-wal0`).fill(0, 40, 44)),
    ],
    ['a log without its data file', '2/killed', /broker\.mdb is missing/, (file) => rmSync(file)],
  ];

  it.each(cases)('is rejected at every start and left unchanged: %s', async (_what, name, finding, damage) => {
    const { directory, file } = unpackStore(name);
    await damage(file);
    const before = readFiles(directory);
    const refusal = { code: 'STAN_BROKER_STORE_CORRUPT', finding: expect.stringMatching(finding) as string };
    await expect(stateIn(directory)).rejects.toMatchObject(refusal);
    await expect(stateIn(directory)).rejects.toMatchObject(refusal);
    expect(readFiles(directory)).toEqual(before);
  });

  it('leaves none of its data behind once it is moved away, as the error advises', async () => {
    const { directory, file } = unpackStore('2/closed');
    await edit(file, (rows) => rows.remove(messageKeys(rows).at(-1)!));
    await expect(stateIn(directory)).rejects.toThrow('move it away');
    rmSync(file);
    const store = new FileStore({ directory });
    const state = await store.open();
    await store.close();
    expect(state).toBeUndefined();
  });
});

function stateIn(directory: string, report?: (line: string) => void): Promise<unknown> {
  return readState(new FileStore({ directory }), report);
}

function findChannel(state: Awaited<ReturnType<FileStore['open']>>, name: string) {
  return state?.channels.find(({ store }) => store.name === name)?.store.messages;
}

/** The files of the old store, without LMDB's own lock file. */
function readFiles(directory: string): Record<string, string> {
  const names = readdirSync(directory).filter((name) => name.startsWith('broker.mdb') && name !== 'broker.mdb-lock');
  return Object.fromEntries(names.map((name) => [name, readFileSync(join(directory, name), 'base64')]));
}

type Rows = ReturnType<typeof open<Buffer, Buffer>>;

/** Opens the data file directly, bypassing the store. */
async function edit(path: string, change: (rows: Rows) => unknown): Promise<void> {
  const rows = open<Buffer, Buffer>({ path, noSubdir: true, encoding: 'binary', keyEncoding: 'binary' });
  try {
    await change(rows);
  } finally {
    await rows.close();
  }
}
