// @module-tag slow
// @module-tag gate-on-stan
import { fromPg } from 'nestjs-stan/postgres';
import type { StanSql } from 'nestjs-stan/postgres';
import pg from 'pg';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import type { Contract } from '../../support/contract.js';
import { contract } from '../../support/contract.js';
import type { VersionedService, VersionedServiceOptions } from '../../support/versioned-service.js';
import { createVersionedService, ticketVersions } from '../../support/versioned-service.js';
import { storePoints, describeStorePoint, withPoints } from '../../support/failpoints.js';
import type { StorePoint } from '../../support/failpoints.js';
import { usePostgres } from '../../support/postgres/use-postgres.js';
import { latch } from '../../support/wait.js';

const postgres = usePostgres();
const createService = (t: Contract, options?: VersionedServiceOptions): Promise<VersionedService> =>
  createVersionedService(t, postgres, options);
const overPool = () => fromPg<pg.PoolClient>(postgres.pool);
const parkAtOnce = { ...ticketVersions, waitMs: 0 };
const isEmpty = async (fixture: VersionedService) => (await fixture.parked.list()).length === 0;

contract('the version gate when the event store fails', (t) => {
  for (const point of storePoints) {
    it(`applies every event exactly once if the store fails ${describeStorePoint(point)}`, async () => {
      let hits = 0;
      const failing = withPoints(overPool(), (reached) => {
        if (hits > 0 || !isSame(reached, point)) return;
        hits += 1;
        throw new Error('the connection is lost');
      });
      const fixture = await createService(t);
      await fixture.start({ version: parkAtOnce, ackWaitMs: 1_000, retry: { delayMs: 1 } }, undefined, failing);
      await fixture.publish(['a', 1]);
      await t.eventually(async () => (await fixture.parked.list()).length === 1);
      await fixture.publish(['a', 0]);
      await t.eventually(async () => (await fixture.effects()).length === 2 && (await isEmpty(fixture)));
      await fixture.publish(['a', 2], ['b', 0]);
      await t.eventually(async () => (await fixture.effects()).length === 4);
      expect(hits).toBe(1);
      const effects = await fixture.effects();
      expect(effects.filter((text) => text.startsWith('a'))).toEqual(['a.0', 'a.1', 'a.2']);
    });
  }
});

contract('the version gate in a race', (t) => {
  it('applies a version once when two members handle it concurrently, and skips the other as stale', async () => {
    const fixture = await createService(t);
    const bothThere = latch();
    let there = 0;
    const atBarrier = withPoints(overPool(), async ({ action, moment }) => {
      if (action !== 'count' || moment !== 'before the statement') return;
      if ((there += 1) === 2) bothThere.open();
      await bothThere.promise;
    });
    const skipped: string[] = [];
    // One event per member, if the server supports that.
    const options = { ackWaitMs: 30_000, ...(t.broker.features.limitsMembers && { maxInFlight: 1 }) };
    for (const member of ['one', 'two']) {
      const server = await fixture.start(options, undefined, atBarrier);
      server.on('deliverySkipped', ({ reason }) => skipped.push(`${member} ${reason}`));
    }
    await fixture.publish(['a', 0], ['a', 0]);
    await bothThere.wait();
    await t.eventually(() => skipped.length === 1);
    expect(skipped[0]).toMatch(/ stale$/);
    expect(await fixture.effects()).toEqual(['a.0']);
  });

  t.only(
    'limitsMembers',
    'blocks a redelivery while another member runs the event, then skips it as stale',
    async () => {
      const fixture = await createService(t);
      const mayEnd = latch();
      const ran: string[] = [];
      const skipped: { by: string; deliveries: number }[] = [];
      for (const member of ['one', 'two']) {
        const server = await fixture.start({ maxInFlight: 1, ackWaitMs: 1_000 }, async () => {
          ran.push(member);
          await mayEnd.promise;
        });
        server.on('deliverySkipped', ({ deliveries }) => skipped.push({ by: member, deliveries }));
      }
      await fixture.publish(['a', 0]);
      await t.eventually(() => ran.length === 1);
      // The second member is blocked on the row that the first has updated.
      await t.eventually(() => isBlockedOnVersions(fixture), { timeoutMs: 30_000 });
      mayEnd.open();
      await t.eventually(() => skipped.length > 0);
      expect(ran).toHaveLength(1);
      expect(skipped[0]!.by).not.toBe(ran[0]);
      expect(skipped[0]!.deliveries).toBeGreaterThan(1);
      expect(await fixture.effects()).toEqual(['a.0']);
    },
  );

  for (const first of [true, false]) {
    const which = first ? 'first version' : 'predecessor';
    it(`runs an event whose ${which} commits while it is about to be parked`, async () => {
      const fixture = await createService(t);
      if (!first) await advance(fixture, 0);
      const version = first ? 0 : 1;
      const isParking = latch();
      const mayPark = latch();
      // The event was classified as early, and now its predecessor overtakes it.
      const slowToPark = pauseBeforeStatement(overPool(), /FOR UPDATE SKIP LOCKED/, async () => {
        isParking.open();
        await mayPark.promise;
      });
      const parked: unknown[] = [];
      const server = await fixture.start({ version: parkAtOnce, maxInFlight: 1 }, undefined, slowToPark);
      server.on('parked', (event) => parked.push(event));
      await fixture.publish(['a', version + 1]);
      await isParking.wait();
      await advance(fixture, version);
      mayPark.open();
      await t.eventually(async () => (await fixture.effects()).length === 1);
      expect(await fixture.effects()).toEqual([`a.${version + 1}`]);
      expect(parked).toEqual([]);
    });

    it(`makes the ${which} wait for an event that is being parked, and then run it`, async () => {
      const fixture = await createService(t);
      if (!first) await advance(fixture, 0);
      const version = first ? 0 : 1;
      const isParking = latch();
      const mayPark = latch();
      const slowToPark = withPoints(overPool(), async ({ action, moment }) => {
        if (action !== 'park' || moment !== 'after the statement') return;
        isParking.open();
        await mayPark.promise;
      });
      // No sweeper, so that only the predecessor can find the parked event.
      await fixture.start({ version: parkAtOnce }, undefined, slowToPark, { sweepMs: 60_000 });
      await fixture.publish(['a', version + 1]);
      await isParking.wait();
      await fixture.publish(['a', version]);
      await t.eventually(() => isBlockedOnVersions(fixture));
      mayPark.open();
      await t.eventually(async () => (await fixture.effects()).length === 2);
      expect(await fixture.effects()).toEqual([`a.${version}`, `a.${version + 1}`]);
      expect(await isEmpty(fixture)).toBe(true);
    });
  }
});

contract('early events behind a slow predecessor', (t) => {
  for (const unknownKey of ['first', 'any'] as const) {
    for (const version of unknownKey === 'any' ? [7] : [0, 1]) {
      it(`hold no connection while version ${version} of a key runs, with unknownKey "${unknownKey}"`, async () => {
        const pool = new pg.Pool({ connectionString: postgres.url, max: 3 });
        cleanUpAfterTest(() => pool.end());
        const fixture = await createService(t, { sql: fromPg<pg.PoolClient>(pool) });
        if (version === 1) await advance(fixture, 0);
        const [isRunning, mayEnd] = [latch(), latch()];
        const options = { version: { ...parkAtOnce, unknownKey }, concurrency: 16, maxInFlight: 16, ackWaitMs: 30_000 };
        await fixture.start(options, async (event) => {
          if (event.id !== 'a' || event.version !== version) return;
          isRunning.open();
          await mayEnd.promise;
          // A connection is free for queries outside its transaction.
          await pool.query('SELECT 1');
        });
        await fixture.publish(['a', version]);
        await isRunning.wait();
        const early = Array.from({ length: 8 }, (_, i) => ['a', version + 1 + i] as const);
        await fixture.publish(...early);
        // Another key keeps making progress on the one remaining connection.
        const firstOfOther = version === 1 ? 0 : version;
        for (const count of [1, 2, 3, 4]) {
          await fixture.publish(['b', firstOfOther + count - 1]);
          await t.eventually(async () => (await fixture.effects()).length === count);
        }
        mayEnd.open();
        await t.eventually(async () => (await fixture.effects()).length === 13 && (await isEmpty(fixture)));
        const ofKey = (await fixture.effects()).filter((text) => text.startsWith('a'));
        expect(ofKey).toEqual(Array.from({ length: 9 }, (_, i) => `a.${version + i}`));
      });
    }
  }

  it('use up no deliveries while they wait longer than the ack wait', async () => {
    const fixture = await createService(t);
    const [isRunning, mayEnd] = [latch(), latch()];
    const options = { version: parkAtOnce, ackWaitMs: 1_000, maxDeliveries: 2, deadLetter: { subject: fixture.dead } };
    const deadLetters: unknown[] = [];
    const server = await fixture.start(options, async ({ version }) => {
      if (version !== 0) return;
      isRunning.open();
      await mayEnd.promise;
    });
    server.on('deadLettered', (event) => deadLetters.push(event));
    await fixture.publish(['a', 0]);
    await isRunning.wait();
    await fixture.publish(['a', 1]);
    await t.pass(5_000);
    mayEnd.open();
    await t.eventually(async () => (await fixture.effects()).length === 2);
    expect(await fixture.effects()).toEqual(['a.0', 'a.1']);
    expect(deadLetters).toEqual([]);
  });
});

contract('an outage of the database', (t) => {
  it('uses up no deliveries on any instance, even after a restart', async () => {
    let isDown = false;
    let refused = 0;
    const sql = fromPg<pg.PoolClient>(postgres.pool);
    const failing: StanSql<pg.PoolClient> = {
      ...sql,
      transaction: (work) => (isDown ? Promise.reject(new Error('connect ECONNREFUSED')) : sql.transaction(work)),
    };
    const fixture = await createService(t, { sql: failing });
    const runs: number[] = [];
    const deadLetters: unknown[] = [];
    const options = { ackWaitMs: 1_000, maxDeliveries: 3, deadLetter: { subject: fixture.dead } };
    const start = async () => {
      const server = await fixture.start(options, () => {
        runs.push(refused);
        if (runs.length < 3) throw new Error('try again');
      });
      server.on('deadLettered', (event) => deadLetters.push(event));
      server.on('handlerError', () => void (refused += isDown ? 1 : 0));
      return server;
    };
    const [first] = [await start(), await start()];
    isDown = true;
    await fixture.publish(['a', 0]);
    await t.eventually(() => refused >= 4);
    isDown = false;
    await first.close();
    await start();
    await t.eventually(async () => (await fixture.effects()).length === 1);
    expect(runs).toHaveLength(3);
    expect(deadLetters).toEqual([]);
  });
});

contract('the cost of exactly-once handling', (t) => {
  for (const [name, options] of [
    ['the version gate', {}],
    ['the inbox', { version: false, inbox: { id: 'header' } }],
  ] as const) {
    it(`is one extra statement in the handler's transaction, with ${name}`, async () => {
      const pool = new pg.Pool({ connectionString: postgres.url, max: 1 });
      cleanUpAfterTest(() => pool.end());
      const statements = recordStatements(pool);
      const fixture = await createService(t, { sql: fromPg<pg.PoolClient>(pool) });
      await fixture.start(options, undefined, undefined, { sweepMs: 60_000 });
      await fixture.publish(['a', 0]);
      await t.eventually(async () => (await fixture.effects()).length === 1);
      statements.length = 0;
      await fixture.publish(['a', 1]);
      await t.eventually(async () => (await fixture.effects()).length === 2);
      // All statements on the connection. A plain transaction is BEGIN, the handler's INSERT and COMMIT.
      await t.eventually(() => statements.at(-1) === 'COMMIT');
      expect(statements.map((text) => text.trim().split(/\s/)[0])).toEqual([
        'BEGIN',
        'inbox' in options ? 'INSERT' : 'UPDATE',
        'INSERT',
        'COMMIT',
      ]);
      expect(statements[2]).toContain('.effects');
    });
  }
});

/** Every statement of every connection of the pool. */
function recordStatements(pool: pg.Pool): string[] {
  const statements: string[] = [];
  pool.on('connect', (client) => {
    const query = client.query.bind(client) as (...args: unknown[]) => unknown;
    client.query = ((...args: unknown[]) => {
      const [text] = args as [string | { text: string }];
      statements.push(typeof text === 'string' ? text : text.text);
      return query(...args);
    }) as typeof client.query;
  });
  return statements;
}

function isSame(one: StorePoint, other: StorePoint): boolean {
  return one.action === other.action && one.moment === other.moment;
}

/** Applies a version of key "a" as another member would, with a handler that writes nothing. */
async function advance({ store, service }: VersionedService, version: number): Promise<void> {
  const rules = { stream: 'ticket', key: 'a', version, first: 0, mode: 'every', unknownKey: 'first' } as const;
  await store.transaction((tx) => store.advance(tx, { consumer: service, ...rules }));
}

/** Wraps `sql` so that it waits before each statement with this text. */
function pauseBeforeStatement(
  sql: StanSql<pg.PoolClient>,
  text: RegExp,
  wait: () => Promise<void>,
): StanSql<pg.PoolClient> {
  return {
    ...sql,
    query: async (tx, statement, values) => {
      if (text.test(statement)) await wait();
      return sql.query(tx, statement, values);
    },
  };
}

/** Whether a statement on the versions table is waiting for a lock. */
async function isBlockedOnVersions({ schema }: VersionedService): Promise<boolean> {
  const { rows } = await postgres.pool.query<{ waiting: string }>(
    `SELECT count(*) AS waiting FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query LIKE $1`,
    [`%"${schema}".versions%`],
  );
  return Number(rows[0]!.waiting) > 0;
}
