import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { describe, expect, it } from 'vitest';
import { FileStore } from '../../../../../lib/broker/store/file/file-store.js';
import { hideLmdb, readState, unpackStore } from '../../../../released/file-store/unpack.js';
import { cleanUpAfterTest } from '../../../../support/cleanup.js';

const corrupt = { code: 'STAN_BROKER_STORE_CORRUPT' };
const startFailed = { code: 'STAN_BROKER_START_FAILED' };

describe('a store of format version 3', () => {
  it.each(['3/closed', '3/killed', '3-by-3.0.0/closed', '3-by-3.0.0/killed'] as const)(
    'opens with all its data, without lmdb: %s',
    async (name) => {
      hideLmdb();
      const { directory, state } = unpackStore(name);
      expect(await readState(new FileStore({ directory }))).toEqual(state);
    },
  );
});

describe('a store written by a newer release', () => {
  it('is rejected with a clear error and left unchanged', async () => {
    const { directory, file } = await filled();
    edit(file, 'PRAGMA user_version = 4');
    const before = readFileSync(file);
    await expect(new FileStore({ directory }).open()).rejects.toThrow(
      /a newer release of nestjs-stan wrote it, in format version 4, and this release reads versions up to 3; start that release/,
    );
    expect(readFileSync(file).equals(before)).toBe(true);
  });
});

describe('a corrupt data file', () => {
  it.each([0.1, 0.5, 0.9])('is rejected when truncated to %f of its size', async (share) => {
    const { directory, file } = await filled();
    truncateSync(file, Math.floor(statSync(file).size * share));
    await expectRefusal(directory, /malformed/);
  });

  it('is rejected when a message was modified', async () => {
    const { directory, file } = await filled();
    writeFileSync(file, readFileSync(file, 'latin1').replaceAll('message number 7 ', 'MESSAGE number 7 '), 'latin1');
    await expectRefusal(directory, /message 7 of channel orders has a wrong checksum/);
  });

  it('is rejected when a message is missing', async () => {
    const { directory, file } = await filled();
    edit(file, 'DELETE FROM messages WHERE sequence = 11');
    await expectRefusal(directory, /a message of channel orders is missing/);
  });

  it('is rejected when it was deleted from a directory with the marker, at every start', async () => {
    const { directory } = unpackStore('3-by-3.0.0/closed');
    rmSync(join(directory, 'broker.sqlite'));
    await expectRefusal(directory, /broker\.sqlite is missing/);
    await expectRefusal(directory, /broker\.sqlite is missing/);
  });

  it('leaves the directory unlocked, and can be cleared', async () => {
    const { directory, file } = freshDirectory();
    writeFileSync(file, 'nothing of the kind\n'.repeat(1_000));
    const store = new FileStore({ directory });
    await expect(store.open()).rejects.toMatchObject(corrupt);
    await expect(store.open()).rejects.toMatchObject(corrupt);
    await store.clear();
    expect(await store.open()).toBeUndefined();
    await store.close();
  });
});

describe('the store directory', () => {
  it('can be opened by only one store at a time', async () => {
    const { directory } = freshDirectory();
    const first = new FileStore({ directory });
    await first.open();
    const second = new FileStore({ directory });
    await expect(second.open()).rejects.toMatchObject({ ...startFailed, name: 'StoreLockedError', retryable: true });
    await first.close();
    expect(await second.open()).toBeUndefined();
    await second.close();
  });

  it.each([
    ['cannot be created', '/proc/nope'],
    ['has a parent that cannot be created', '/proc/nope/data'],
    ['is a device', '/dev/null'],
    ['is below a regular file', '/dev/null/data'],
  ])('is rejected immediately, with its path, when it %s', async (_what, path) => {
    await expect(new FileStore({ directory: path }).open()).rejects.toMatchObject({
      ...startFailed,
      message: expect.stringContaining(`"${path}"`) as string,
    });
  });

  it.each(['broker.sqlite', 'broker.mdb'])('is rejected when %s is a directory', async (name) => {
    const { directory } = freshDirectory();
    mkdirSync(join(directory, name));
    await expect(new FileStore({ directory }).open()).rejects.toMatchObject(startFailed);
  });

  it('holds only the SQLite file if nothing was imported', async () => {
    const { directory } = await filled();
    expect(readdirSync(directory)).toEqual(['broker.sqlite']);
  });

  it('is created if it is missing', async () => {
    const { directory } = freshDirectory();
    const store = new FileStore({ directory: join(directory, 'a', 'b') });
    expect(await store.open()).toBeUndefined();
    await store.close();
  });
});

describe('a deleted channel', () => {
  it('leaves no rows to a new channel', async () => {
    const { directory } = await filled();
    const store = new FileStore({ directory });
    await store.open();
    store.deleteChannel('orders');
    store.createChannel('orders');
    await store.close();
    expect(await readState(store)).toMatchObject({ channels: [{ count: 0, subscriptions: [] }] });
  });
});

describe.runIf(process.platform === 'linux')('a store without a temporary folder (needs /proc)', () => {
  it('removes megabytes of messages, and deletes a large channel, without a temporary file', async () => {
    const { directory } = freshDirectory();
    const listTemporaryFiles = watchTemporaryFiles();
    const store = await opened(directory);
    const [expiring, deleted] = ['expiring', 'deleted'].map((name) => store.createChannel(name).messages);
    for (let sequence = 1; sequence <= 2_000; sequence += 1)
      for (const messages of [expiring, deleted]) messages.append(sequence, 0n, Buffer.alloc(1_000));
    await store.flush();
    expiring.removeThrough(1_999);
    expect(expiring.bytes).toBe(1_000);
    store.deleteChannel('deleted');
    expect(listTemporaryFiles()).toEqual([]);
    await store.close();
    expect(await readState(store)).toMatchObject({ channels: [{ name: 'expiring', count: 1 }] });
  });
});

describe('flushing', () => {
  it('resolves immediately when nothing was written', async () => {
    const { directory } = freshDirectory();
    const store = await opened(directory);
    await store.flush();
    expect(store.flush()).toBeUndefined();
    await store.close();
  });

  it('resolves overlapping calls in write order', async () => {
    const { directory } = freshDirectory();
    const store = await opened(directory);
    const { messages } = store.createChannel('orders');
    const settled: number[] = [];
    const flushes = Array.from({ length: 20 }, (_, index) => {
      messages.append(index + 1, 0n, Buffer.from('x'));
      return store.flush()?.then(() => settled.push(index)) ?? Promise.reject(new Error('nothing to flush'));
    });
    await Promise.all(flushes);
    expect(settled).toEqual(Array.from({ length: 20 }, (_, index) => index));
    await store.close();
  });

  it('is rejected after a failed write, and stores no write of that batch or a later one', async () => {
    const { directory } = await filled();
    const store = new FileStore({ directory });
    await store.open();
    store.createChannel('before');
    const flushed = store.flush();
    store.createChannel('orders'); // the name exists
    await expect(flushed).rejects.toMatchObject({ name: 'StoreFailedError' });
    store.createChannel('after');
    await expect(store.close()).rejects.toMatchObject({ name: 'StoreFailedError' });
    expect(await readState(store)).toMatchObject({ channels: [{ name: 'orders', count: 100 }] });
  });

  it('is rejected on a closed store', async () => {
    const { directory } = freshDirectory();
    const store = await opened(directory);
    const { messages } = store.createChannel('orders');
    await store.close();
    expect(() => messages.get(1)).not.toThrow();
    store.putClient({
      clientId: 'a',
      heartbeatInbox: '',
      connectionId: Buffer.alloc(0),
      protocol: 1,
      pingIntervalSecs: 0,
      pingMaxOut: 0,
    });
    await expect(store.flush()).rejects.toMatchObject({ reason: 'it is not open' });
  });
});

function freshDirectory(): { directory: string; file: string } {
  const directory = mkdtempSync(join(tmpdir(), 'nestjs-stan-file-'));
  cleanUpAfterTest(() => rmSync(directory, { recursive: true, force: true }));
  return { directory, file: join(directory, 'broker.sqlite') };
}

/** SQLite's temporary files have no name, but are open until the transaction ends. Their folder is a global setting. */
function watchTemporaryFiles(): () => string[] {
  const { directory } = freshDirectory();
  edit(':memory:', `PRAGMA temp_store_directory = '${directory}'`);
  cleanUpAfterTest(() => edit(':memory:', "PRAGMA temp_store_directory = ''"));
  return () =>
    readdirSync('/proc/self/fd')
      .map((descriptor) => `/proc/self/fd/${descriptor}`)
      .filter((link) => existsSync(link) && readlinkSync(link).startsWith(directory));
}

async function opened(directory: string): Promise<FileStore> {
  const store = new FileStore({ directory });
  await store.open();
  store.saveServer({ clusterId: 'test-cluster' });
  return store;
}

/** A cleanly closed store with a hundred messages, and a subscription that has not acked the first. */
async function filled(): Promise<{ directory: string; file: string }> {
  const parent = freshDirectory();
  const store = await opened(parent.directory);
  const { messages, subscriptions } = store.createChannel('orders');
  for (let sequence = 1; sequence <= 100; sequence += 1) {
    messages.append(sequence, BigInt(sequence), Buffer.from(`message number ${sequence} `.padEnd(200, '.')));
  }
  subscriptions.create({
    id: 1,
    clientId: 'a',
    queueGroup: '',
    inbox: 'in',
    ackInbox: 'ack',
    maxInFlight: 10,
    ackWaitSecs: 30,
    durableName: '',
    lastSent: 0,
    isDurable: false,
    isClosed: false,
  });
  subscriptions.addPending(1, 1);
  await store.close();
  return parent;
}

async function expectRefusal(directory: string, finding: RegExp): Promise<void> {
  const store = new FileStore({ directory });
  const refusal = expect.objectContaining({ ...corrupt, finding: expect.stringMatching(finding) as string }) as Error;
  await expect(store.open()).rejects.toEqual(refusal);
}

/** Changes the data file directly, bypassing the store. */
function edit(file: string, sql: string): void {
  const database = new DatabaseSync(file);
  database.exec(sql);
  database.close();
}
