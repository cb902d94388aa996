// @module-tag gate-on-stan
// @module-tag starts-first
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { cleanUpAfterTest } from '../support/cleanup.js';
import type { Contract } from '../support/contract.js';
import { contract } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { describeWithMongo, useMongo } from '../support/mongodb/use-mongodb.js';
import { query, startReplicatedPostgres } from '../support/postgres/replicated-postgres.js';
import { bundleProgram } from '../support/processes/bundle.js';
import { rounds } from '../support/scope.js';
import { startTcpProxy } from '../support/tcp-proxy.js';
import { eventually, quietFor } from '../support/wait.js';

/** The long form injects twelve faults, and four more on Postgres, at a higher rate of events. */
const isFull = rounds > 1;
const half = ['kill', 'killBroker', 'kill', 'freeze', 'kill', 'cutDatabase'] as const;
const faults = isFull ? [...half, ...half] : (['kill', 'killBroker', 'freeze', 'cutDatabase'] as const);
const postgresFaults = isFull ? (['crash', 'crash', 'failOver', 'crash'] as const) : (['crash', 'failOver'] as const);
const load = isFull ? { keys: 40, writers: 4, pauseMs: 20 } : { keys: 8, writers: 2, pauseMs: 50 };
const patient = { timeoutMs: 120_000, intervalMs: 200 };

interface Database {
  readonly url: string;
  readonly settings: object;
  /** By key, the ids of the committed events in commit order. */
  committed(): Promise<Map<string, string[]>>;
  countOutbox(): Promise<number>;
  readonly cluster?: {
    crash(): Promise<void>;
    stopReplication(): Promise<void>;
    /** Promotes the standby, and resolves with its port. */
    promote(): Promise<number>;
    /** The ids that were committed on the old primary. */
    committedBeforeFailover(): Promise<string[]>;
  };
}

describe('PostgresEventStore', () => {
  const openPostgres = async (): Promise<Database> => {
    const postgres = await startReplicatedPostgres();
    let url = postgres.primaryUrl;
    await query(url, 'CREATE SCHEMA shop; CREATE TABLE shop.ledger (key text PRIMARY KEY, ids text[])');
    return {
      url,
      settings: { kind: 'postgres', schema: 'shop' },
      committed: async () => new Map((await query(url, 'TABLE shop.ledger')).map(({ key, ids }) => [key, ids])),
      countOutbox: async () => (await query(url, 'SELECT 1 FROM shop.outbox')).length,
      cluster: {
        crash: () => postgres.crash(url),
        stopReplication: postgres.stopReplication,
        promote: async () => {
          const { port } = await postgres.promote();
          url = postgres.standbyUrl;
          return port;
        },
        committedBeforeFailover: async () =>
          (await query(postgres.primaryUrl, 'TABLE shop.ledger')).flatMap(({ ids }) => ids),
      },
    };
  };
  keepsTheLedger(openPostgres);
});

describeWithMongo('MongoEventStore', () => {
  const mongo = useMongo();
  keepsTheLedger(async () => {
    const name = mongo.database();
    const ledger = await mongo.client.db(name).createCollection<{ _id: string; ids: string[] }>('ledger');
    return {
      url: mongo.server.url,
      settings: { kind: 'mongodb', name },
      committed: async () => new Map((await ledger.find().toArray()).map(({ _id, ids }) => [_id, ids])),
      countOutbox: () => mongo.client.db(name).collection('nestjs_stan.outbox').countDocuments(),
    };
  });
});

function keepsTheLedger(openDatabase: () => Promise<Database>): void {
  contract(
    'two instances with an outbox',
    (t) => {
      const title =
        'publish exactly the committed events in commit order, despite faults of processes, broker and database';
      it(title, { timeout: 900_000 }, async ({ annotate }) => {
        const { events, duplicates, undoneByFailover, ...errors } = await run(t, await openDatabase());
        await annotate(JSON.stringify({ events, duplicates, undoneByFailover, ...errors }));
        expect(errors).toEqual({ lost: 0, outOfOrder: 0, rolledBackButPublished: 0 });
      });
    },
    { clock: 'real', withoutEmbedded: true },
  );
}

async function run(t: Contract, database: Database) {
  const subject = fresh('order');
  const proxied = new URL(database.url);
  let port = Number(proxied.port);
  const proxy = await startTcpProxy(() => port);
  proxied.port = String(proxy.port);
  const { url, clusterId } = t.broker;
  const settings = { url, clusterId, broker: t.name, service: fresh('orders'), subject, ...load };
  const start = () => startWriter({ ...settings, database: { ...database.settings, url: proxied.href } });
  const instances = await Promise.all([start(), start()]);
  const { cluster } = database;

  const countCommitted = async () => [...(await database.committed()).values()].flat().length;
  /** Each fault meets writers and relays that are at work. */
  const makeProgress = async () => {
    const target = (await t.broker.facts.storedCount(subject)) + (isFull ? 500 : 20);
    await eventually(async () => (await t.broker.facts.storedCount(subject)) >= target, {
      ...patient,
      what: 'more events',
    });
  };
  const commitMore = async (count: number) => {
    const target = (await countCommitted()) + count;
    await eventually(async () => (await countCommitted()) >= target, { ...patient, what: `${count} more commits` });
  };
  /** The relay gets the acks for rows from before the fault only once their positions have been used again. */
  const withAcksHeldBack = async (fault: () => Promise<void>) => {
    await t.broker.freeze();
    try {
      await commitMore(10);
      await fault();
      await commitMore(isFull ? 500 : 100);
    } finally {
      t.broker.thaw();
    }
  };
  let victim = 0;
  const inject = {
    kill: async () => {
      const exited = once(instances[victim]!.child, 'close');
      instances[victim]!.child.kill('SIGKILL');
      await exited;
      instances[victim] = await start();
      victim = 1 - victim;
    },
    killBroker: async () => {
      await t.broker.kill();
      await commitMore(isFull ? 200 : 10);
      await t.broker.restart();
    },
    // For longer than the lease.
    freeze: async () => {
      instances[victim]!.child.kill('SIGSTOP');
      await quietFor(4_000);
      instances[victim]!.child.kill('SIGCONT');
    },
    cutDatabase: () => proxy.cut(),
    crash: () => withAcksHeldBack(() => cluster!.crash()),
    failOver: async () => {
      await cluster!.stopReplication();
      // A sequence is logged 32 values ahead, and the standby has to lack more than that.
      await commitMore(30);
      await withAcksHeldBack(async () => {
        port = await cluster!.promote();
        proxy.cut();
      });
    },
  };
  for (const fault of [...faults, ...(cluster === undefined ? [] : postgresFaults)]) {
    await makeProgress();
    if (isFull)
      process.stderr.write(
        `${fault} after ${await countCommitted()} commits, ${await t.broker.facts.storedCount(subject)} stored\n`,
      );
    await inject[fault]();
  }
  await makeProgress();
  await Promise.all(instances.map(({ stopWriting }) => stopWriting()));
  await eventually(async () => (await database.countOutbox()) === 0, { ...patient, what: 'an empty outbox' });

  const messages = await (await t.rawClient()).readAll(subject);
  await eventually(async () => messages.length >= (await t.broker.facts.storedCount(subject)), patient);
  return compare(
    await database.committed(),
    messages.map((message) => JSON.parse(String(message.getData()))),
    new Set(await cluster?.committedBeforeFailover()),
  );
}

/** A failover undoes the commits that the standby lacks. Their events may have been published, or not. */
function compare(
  committed: Map<string, string[]>,
  stored: readonly { id: string; key: string }[],
  beforeFailover: Set<string>,
) {
  const firstCopies = [...new Map(stored.map(({ id, key }) => [id, key]))];
  const [storedIds, committedIds] = [new Set(stored.map(({ id }) => id)), new Set([...committed.values()].flat())];
  let outOfOrder = 0;
  for (const [key, ids] of committed) {
    const published = firstCopies.filter(([id, itsKey]) => itsKey === key && committedIds.has(id));
    outOfOrder += ids.filter((id) => storedIds.has(id)).filter((id, index) => published[index]?.[0] !== id).length;
  }
  return {
    events: committedIds.size,
    duplicates: stored.length - storedIds.size,
    undoneByFailover: [...beforeFailover].filter((id) => !committedIds.has(id)).length,
    lost: [...committedIds].filter((id) => !storedIds.has(id)).length,
    outOfOrder,
    rolledBackButPublished: [...storedIds].filter((id) => !committedIds.has(id) && !beforeFailover.has(id)).length,
  };
}

async function startWriter(settings: object) {
  const program = await bundleProgram(join(import.meta.dirname, '../support/processes/outbox-writer.mjs'));
  const child = spawn(process.execPath, [program, JSON.stringify(settings)], { stdio: ['pipe', 'pipe', 'inherit'] });
  cleanUpAfterTest(() => child.kill('SIGKILL'));
  const untilPrinted = (word: string) =>
    new Promise<void>((resolve, reject) => {
      if (child.exitCode !== null) reject(new Error(`the instance has ended with ${child.exitCode}`));
      child.stdout.on('data', (text: Buffer) => String(text).includes(word) && resolve());
      child.once('close', (code) => reject(new Error(`the instance has ended with ${String(code)}`)));
    });
  await untilPrinted('ready');
  const stopWriting = async () => {
    const stopped = untilPrinted('stopped');
    child.stdin.write('stop\n');
    await stopped;
  };
  return { child, stopWriting };
}
