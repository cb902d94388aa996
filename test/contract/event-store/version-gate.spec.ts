// @module-tag slow
// @module-tag gate-on-jetstream
import { allowOutsideWrites, durableQueue, outboxEnvelope } from 'nestjs-stan';
import { fromPg } from 'nestjs-stan/postgres';
import type { StanSql } from 'nestjs-stan/postgres';
import type pg from 'pg';
import { expect, it } from 'vitest';
import { replaySubject } from '../../../lib/core/dead-letters/dead-letter.js';
import type { Contract } from '../../support/contract.js';
import { contract } from '../../support/contract.js';
import type {
  VersionedService as World,
  TicketEvent,
  Work,
  VersionedServiceOptions,
} from '../../support/versioned-service.js';
import { createVersionedService, ticketVersions } from '../../support/versioned-service.js';
import { usePostgres } from '../../support/postgres/use-postgres.js';
import { latch } from '../../support/wait.js';

const postgres = usePostgres();
const gate = ticketVersions;
const createService = (t: Contract, options?: VersionedServiceOptions): Promise<World> =>
  createVersionedService(t, postgres, options);

const isEmpty = async (createService: World) => (await createService.parked.list()).length === 0;

contract('the version gate', (t) => {
  it('applies each version once and in order, despite reordering and duplicates', async () => {
    const fixture = await createService(t);
    await fixture.start();
    await fixture.publish(['a', 1], ['b', 0], ['a', 0], ['a', 0], ['a', 3], ['b', 0], ['a', 2], ['a', 1]);
    await t.eventually(async () => (await fixture.effects()).length === 5 && (await isEmpty(fixture)));
    const effects = await fixture.effects();
    expect(effects.filter((text) => text.startsWith('a'))).toEqual(['a.0', 'a.1', 'a.2', 'a.3']);
    expect(effects.filter((text) => text.startsWith('b'))).toEqual(['b.0']);
  });

  it('makes progress when early events fill its window and the missing version arrives last', async () => {
    const fixture = await createService(t);
    await fixture.start({ maxInFlight: 4 });
    const early = Array.from({ length: 8 }, (_, i) => ['a', i + 1] as const);
    await fixture.publish(...early, ['a', 0]);
    await t.eventually(async () => (await fixture.effects()).length === 9);
    expect(await fixture.effects()).toEqual(Array.from({ length: 9 }, (_, i) => `a.${i}`));
    expect(await fixture.parked.list()).toEqual([]);
  });

  it('handles new events after the server lost its store and restarted its sequences', async () => {
    const fixture = await createService(t);
    await fixture.start();
    await fixture.publish(['a', 0], ['a', 1]);
    await t.eventually(async () => (await fixture.effects()).length === 2);
    await t.broker.restart({ state: 'lost' });
    await fixture.publish(['a', 2], ['b', 0]);
    await t.eventually(async () => (await fixture.effects()).length === 4, { timeoutMs: 30_000 });
    expect((await fixture.effects()).sort()).toEqual(['a.0', 'a.1', 'a.2', 'b.0']);
  });

  it('applies an event once when two members handle it concurrently, and skips the other as stale', async () => {
    const fixture = await createService(t);
    const skipped: string[] = [];
    const isRunning = latch();
    const mayEnd = latch();
    for (const member of [1, 2]) {
      const server = await fixture.start({}, async () => {
        isRunning.open();
        await mayEnd.promise;
      });
      server.on('deliverySkipped', ({ reason }) => skipped.push(`${member} ${reason}`));
    }
    await fixture.publish(['a', 0], ['a', 0]);
    await isRunning.wait();
    mayEnd.open();
    await t.eventually(() => skipped.length === 1);
    expect(skipped[0]).toMatch(/stale$/);
    expect(await fixture.effects()).toEqual(['a.0']);
  });

  it('blocks only the key of a dead-lettered version, until the replay closes the gap', async () => {
    const fixture = await createService(t);
    let isFixed = false;
    const server = await fixture.start(
      { deadLetter: { subject: fixture.dead }, maxDeliveries: 1 },
      ({ id, version }) => {
        if (id === 'a' && version === 1 && !isFixed) throw new Error('cannot be handled');
      },
    );
    const deadLetters: string[] = [];
    server.on('deadLettered', ({ subject }) => deadLetters.push(subject));
    await fixture.publish(['a', 0], ['a', 1], ['a', 2], ['a', 3], ['b', 0]);
    await t.eventually(async () => deadLetters.length === 1 && (await fixture.parked.list()).length === 2);
    await t.eventually(async () => (await fixture.effects()).includes('b.0'));
    expect((await fixture.effects()).filter((text) => text.startsWith('a'))).toEqual(['a.0']);
    isFixed = true;
    await replay(t, fixture.dead);
    await t.eventually(async () => (await fixture.effects()).length === 5);
    expect((await fixture.effects()).filter((text) => text.startsWith('a'))).toEqual(['a.0', 'a.1', 'a.2', 'a.3']);
  });

  it('names the option first if versions start at 1, and runs the parked events once it is set', async () => {
    const fixture = await createService(t);
    const server = await fixture.start({ version: { ...gate, gapWarnMs: 1 } });
    const gaps = new Map<string, unknown>();
    server.on('gapOpen', ({ key, isFirst }) => gaps.set(key, isFirst));
    // Health names only the oldest gap.
    await fixture.publish(['a', 1], ['a', 2]);
    await t.eventually(() => gaps.size === 1);
    await fixture.publish(['b', 0], ['b', 2]);
    await t.eventually(() => gaps.size === 2);
    expect(Object.fromEntries(gaps)).toEqual({ a: true, b: undefined });
    expect(server.problems()).toEqual([expect.stringContaining('version.first')]);
    await server.close();

    const fixed = await fixture.start({ version: { ...gate, gapWarnMs: 1, first: 1 } });
    await t.eventually(async () => (await fixture.effects()).length === 3);
    expect(await fixture.effects()).toEqual(['b.0', 'a.1', 'a.2']);
    expect(fixed.openGapCount()).toBe(1);
  });

  it('continues past a version after skip()', async () => {
    const fixture = await createService(t);
    const server = await fixture.start({ version: { ...gate, gapWarnMs: 1 } });
    const gaps: unknown[] = [];
    server.on('gapOpen', ({ stream, key, expected, parked }) => gaps.push([stream, key, expected, parked]));
    await fixture.publish(['a', 0], ['a', 2], ['a', 3]);
    await t.eventually(() => gaps.some((gap) => JSON.stringify(gap) === '["ticket","a",1,2]'));
    expect(server.openGapCount()).toBe(1);
    await fixture.parked.skip('ticket', 'a', 1);
    await t.eventually(async () => (await fixture.effects()).length === 3);
    expect(await fixture.effects()).toEqual(['a.0', 'a.2', 'a.3']);
    await t.eventually(() => server.openGapCount() === 0);
  });

  it('keeps and retries a parked event whose handler fails, and dead-letters it after the last attempt', async () => {
    const fixture = await createService(t);
    const failures: unknown[] = [];
    const deadLetters: unknown[] = [];
    const retry = { delayMs: 1, maxDelayMs: 1 };
    const options = { deadLetter: { subject: fixture.dead }, maxDeliveries: 3, retry };
    const server = await fixture.start(options, ({ version }, context) => {
      if (version === 1) throw new Error(`fails, settled: ${String(context.isSettled())}`);
    });
    server.on('handlerError', ({ deliveries, next }) => failures.push([deliveries, next]));
    server.on('deadLettered', ({ deliveries, error }) => deadLetters.push([deliveries, (error as Error).message]));
    await fixture.publish(['a', 1], ['a', 2]);
    await t.eventually(async () => (await fixture.parked.list()).length === 2);
    await fixture.publish(['a', 0]);
    await t.eventually(() => deadLetters.length === 1);
    expect(failures).toEqual([
      [1, 'parked'],
      [2, 'parked'],
      [3, 'deadLetter'],
    ]);
    expect(deadLetters).toEqual([[3, 'fails, settled: true']]);
    await t.eventually(async () => (await fixture.parked.list()).length === 1);
    expect(await fixture.effects()).toEqual(['a.0']);
  });

  it('sweeps up events left parked by a process that died between commit and drain', async () => {
    const fixture = await createService(t);
    const first = await fixture.start();
    await fixture.publish(['a', 1], ['a', 2]);
    await t.eventually(async () => (await fixture.parked.list()).length === 2);
    await first.close();
    // The state that the process left: version 0 is applied, and no later one.
    const entity = { consumer: fixture.service, stream: 'ticket', key: 'a', version: 0 };
    await fixture.store.transaction((tx) =>
      fixture.store.advance(tx, { ...entity, first: 0, mode: 'every', unknownKey: 'first' }),
    );
    await fixture.start();
    await t.eventually(async () => (await fixture.effects()).length === 2);
    expect(await fixture.effects()).toEqual(['a.1', 'a.2']);
  });

  it('applies an event once if the process died between commit and ack', async () => {
    const fixture = await createService(t);
    const entity = { consumer: fixture.service, stream: 'ticket', key: 'a', version: 0 };
    await fixture.store.transaction((tx) =>
      fixture.store.advance(tx, { ...entity, first: 0, mode: 'every', unknownKey: 'first' }),
    );
    const server = await fixture.start();
    const skipped: unknown[] = [];
    server.on('deliverySkipped', ({ reason }) => skipped.push(reason));
    await fixture.publish(['a', 0], ['a', 1]);
    await t.eventually(async () => (await fixture.effects()).length === 1);
    await t.eventually(() => skipped.length > 0);
    expect(await fixture.effects()).toEqual(['a.1']);
    expect(skipped).toEqual(['stale']);
  });

  it('does not get stuck when an event is parked while its predecessor commits', async () => {
    const fixture = await createService(t);
    await fixture.start({ version: { ...gate, waitMs: 0 } });
    const keys = Array.from({ length: 40 }, (_, i) => `k${i}`);
    await fixture.publish(...keys.flatMap((key) => [[key, 1] as const, [key, 0] as const]));
    await t.eventually(async () => (await fixture.effects()).length === 80, { timeoutMs: 20_000 });
    expect(await fixture.parked.list()).toEqual([]);
  });

  it('rolls back all that a failing handler wrote', async () => {
    const fixture = await createService(t);
    let runs = 0;
    await fixture.start({ retry: { attempts: 3, delayMs: 1 } }, () => {
      runs += 1;
      if (runs < 3) throw new Error('not yet');
    });
    await fixture.publish(['a', 0]);
    await t.eventually(() => runs === 3);
    await t.eventually(async () => (await fixture.effects()).length === 1);
  });

  it('never applies an older version in "latest" mode, and parks nothing', async () => {
    const fixture = await createService(t);
    const server = await fixture.start({ concurrency: 1, version: { ...gate, mode: 'latest' } });
    const stale: unknown[] = [];
    server.on('deliverySkipped', ({ sequence, counted }) => stale.push([sequence, counted]));
    await fixture.publish(['a', 3], ['a', 1], ['a', 3], ['a', 7]);
    await t.eventually(async () => (await fixture.effects()).length === 2);
    expect(await fixture.effects()).toEqual(['a.3', 'a.7']);
    const { stream } = gate;
    expect(stale).toEqual([
      [2, { stream, key: 'a', version: 1 }],
      [3, { stream, key: 'a', version: 3 }],
    ]);
    expect(await fixture.parked.list()).toEqual([]);
  });

  it('retries a transaction after a serialization conflict, without counting a failure', async () => {
    const conflicts: unknown[] = [];
    const fixture = await createService(t, { sql: serializable((code) => conflicts.push(code)) });
    const failures: unknown[] = [];
    let runs = 0;
    const change = `UPDATE ${fixture.schema}.shared SET n = n + 1`;
    const work: Work = async (_event, context) => {
      runs += 1;
      // Another transaction changes the row after this one has begun, so Postgres rejects this one's write.
      if (runs === 1) await allowOutsideWrites(() => postgres.pool.query(change));
      await context.getTransaction<pg.PoolClient>().query(change);
    };
    // No sweeper: its transactions are SERIALIZABLE too, and could cause conflicts.
    const server = await fixture.start({}, work, undefined, { sweepMs: 60_000 });
    server.on('handlerError', ({ error }) => failures.push(error));
    await postgres.pool.query(`CREATE TABLE ${fixture.schema}.shared (id int PRIMARY KEY, n int)`);
    await postgres.pool.query(`INSERT INTO ${fixture.schema}.shared VALUES (1, 0)`);
    await fixture.publish(['a', 0]);
    await t.eventually(() => runs === 2, { timeoutMs: 20_000 });
    await t.eventually(async () => (await fixture.effects()).length === 1);
    expect(conflicts).toEqual(['40001']);
    expect(failures).toEqual([]);
  });

  it('dead-letters an event without a usable key immediately', async () => {
    const fixture = await createService(t);
    const server = await fixture.start({ deadLetter: { subject: fixture.dead } });
    const deadLetters: unknown[] = [];
    server.on('deadLettered', ({ error }) => deadLetters.push((error as { code?: string }).code));
    await fixture.publish([undefined as never, 0]);
    await t.eventually(() => deadLetters.length === 1);
    expect(deadLetters).toEqual(['STAN_UNUSABLE_KEY']);
  });
});

contract('the version gate behind a deserializer', (t) => {
  it('passes the id from the payload to the handler of a parked event too', async () => {
    const fixture = await createService(t, { deserializer: outboxEnvelope() });
    const ids: unknown[] = [];
    await fixture.start({}, (_event, context) => ids.push(context.getEventId()));
    const client = await t.client();
    const emit = (version: number) =>
      client.emitAsync(fixture.subject, envelope(fixture.subject, { id: 'a', version }));
    await emit(1);
    await t.eventually(async () => (await fixture.parked.list()).length === 1);
    await emit(0);
    await t.eventually(async () => (await fixture.effects()).length === 2);
    expect(ids).toEqual(['a.0', 'a.1']);
  });
});

contract('the inbox', (t) => {
  it('applies an event id once, even if it was published twice', async () => {
    const fixture = await createService(t);
    const server = await fixture.start({ version: false, inbox: { id: 'header' } });
    const skipped: unknown[] = [];
    server.on('deliverySkipped', ({ reason }) => skipped.push(reason));
    await fixture.publish(['a', 0], ['a', 0], ['a', 1]);
    await t.eventually(async () => (await fixture.effects()).length === 2 && skipped.length === 1);
    expect(skipped).toEqual(['duplicate']);
  });

  it('deduplicates by an id that a deserializer reads from the payload', async () => {
    const fixture = await createService(t, { deserializer: outboxEnvelope() });
    const server = await fixture.start({ version: false, inbox: { id: 'header' } });
    const skipped: unknown[] = [];
    server.on('deliverySkipped', ({ reason }) => skipped.push(reason));
    const client = await t.client();
    for (const version of [0, 0, 1])
      await client.emitAsync(fixture.subject, envelope(fixture.subject, { id: 'a', version }));
    await t.eventually(async () => (await fixture.effects()).length === 2 && skipped.length === 1);
    expect((await fixture.effects()).sort()).toEqual(['a.0', 'a.1']);
    expect(skipped).toEqual(['duplicate']);
  });

  it('deduplicates by an id that a function reads from the payload', async () => {
    const fixture = await createService(t);
    const id = (event: TicketEvent) => `${event.id}.${event.version}`;
    const server = await fixture.start({ version: false, inbox: { id } });
    const skipped: unknown[] = [];
    server.on('deliverySkipped', ({ reason }) => skipped.push(reason));
    await fixture.publish(['a', 0], ['a', 0], ['a', 1]);
    await t.eventually(async () => (await fixture.effects()).length === 2 && skipped.length === 1);
    expect((await fixture.effects()).sort()).toEqual(['a.0', 'a.1']);
    expect(skipped).toEqual(['duplicate']);
  });

  it("with 'delivery', deduplicates redeliveries but not an event that was published twice", async () => {
    const fixture = await createService(t);
    const skipped: unknown[] = [];
    const inbox = { id: 'delivery', consumer: fixture.service } as const;
    // Two groups share one consumer name. Each receives every event, which simulates a redelivery.
    for (const group of ['one', 'two']) {
      const server = await fixture.start({ version: false, inbox, ...durableQueue(`${fixture.service}-${group}`) });
      server.on('deliverySkipped', ({ reason }) => skipped.push(reason));
    }
    await fixture.publish(['a', 0], ['a', 0]);
    await t.eventually(async () => (await fixture.effects()).length === 2 && skipped.length === 2);
    expect(skipped).toEqual(['duplicate', 'duplicate']);
  });

  it('dead-letters an event without an id in its headers', async () => {
    const fixture = await createService(t);
    const server = await fixture.start({
      version: false,
      inbox: { id: 'header' },
      deadLetter: { subject: fixture.dead },
    });
    const deadLetters: unknown[] = [];
    server.on('deadLettered', ({ error }) => deadLetters.push((error as { code?: string }).code));
    await (await t.client()).emitAsync(fixture.subject, { id: 'a', version: 0 });
    await t.eventually(() => deadLetters.length === 1);
    expect(deadLetters).toEqual(['STAN_MISSING_EVENT_ID']);
  });
});

/** Wraps an event as `@nestjs/outbox` does. */
function envelope(topic: string, payload: TicketEvent) {
  return { id: `${payload.id}.${payload.version}`, topic, key: null, headers: {}, createdAt: Date.now(), payload };
}

/** Publishes each dead letter to the replay subject, as `dead-letters replay` does. */
async function replay(t: Contract, dead: string): Promise<void> {
  const raw = await t.rawClient();
  const deadLetters = await raw.readAll(dead, 1);
  await raw.publish(replaySubject(dead), deadLetters[0]!.getRawData());
}

/** Like fromPg(), but SERIALIZABLE, so concurrent transactions fail with 40001. Reports the code of each failure. */
function serializable(onFailure: (code: unknown) => void): StanSql<pg.PoolClient> {
  const readCommitted = fromPg<pg.PoolClient>(postgres.pool);
  return {
    ...readCommitted,
    transaction: (work) =>
      readCommitted.transaction(async (client) => {
        await client.query('SET TRANSACTION ISOLATION LEVEL SERIALIZABLE');
        try {
          return await work(client);
        } catch (error) {
          onFailure((error as { code?: unknown }).code);
          throw error;
        }
      }),
  };
}
