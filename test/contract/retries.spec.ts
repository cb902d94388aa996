// @module-tag slow
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { jetstreamManager } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';
import type { StanServerOptions, StanSubscriptionOptions } from 'nestjs-stan';
import { durableQueue, RetryLaterException } from 'nestjs-stan';
import { StanAdmin } from 'nestjs-stan/admin';
import { MemoryEventStore } from 'nestjs-stan/testing';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../support/cleanup.js';
import type { Contract, Handle } from '../support/contract.js';
import { contract, emitAll, listenerFor, upTo } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { contractByGroup } from '../support/group-rows.js';
import { runCommand } from '../support/run-command.js';
import { eventually, latch } from '../support/wait.js';

const hourMs = 3_600_000;

interface Webhook {
  readonly customer: string;
}

const key = ({ customer }: Webhook): string => customer;
const forCustomers = (...customers: string[]): Webhook[] => customers.map((customer) => ({ customer }));

function fail(): never {
  throw new Error('the partner is down');
}

function createService(
  t: Contract,
  options: StanSubscriptionOptions,
  handle: Handle = fail,
  getGroup = (service: string) => service,
) {
  const [subject, service] = [fresh('webhook'), fresh('hooks')];
  const subscription = { ...durableQueue(getGroup(service)), deadLetter: { subject: `${service}:dead` } };
  const control = getGroup(service) === service ? undefined : `${service}:control`;
  const admin = new StanAdmin({ servers: t.broker.url, driver: t.broker.driver });
  cleanUpAfterTest(() => admin.close());
  const list = async () => (await admin.retries.list({ service })).items;
  return {
    subject,
    service,
    admin,
    list,
    start: (server: Partial<StanServerOptions> = {}, own = options) =>
      t.app({ controllers: [listenerFor(subject, own, handle)], server: { subscription, control, ...server } }),
    emit: async (values: readonly unknown[]) => emitAll(await t.client(), subject, values),
    untilFailures: (...counts: number[]) =>
      eventually(async () => expect((await list()).map(({ failures }) => failures)).toEqual(counts)),
    untilDeadLetters: (count: number) =>
      t.eventually(async () => {
        const { items } = await admin.deadLetters.list({ service });
        return items.length === count && items;
      }),
  };
}

async function connectOperator(t: Contract) {
  const nats = await connect({ servers: t.broker.url });
  cleanUpAfterTest(() => nats.close());
  return { nats, manager: await jetstreamManager(nats) };
}

const onJetStream = { needs: ['nack'], hasOwnStreams: true } as const;

contract(
  'the steps of backoffMs',
  (t) => {
    it('are not used by deploys while an event waits for its rate limit', async () => {
      const announced: boolean[] = [];
      const hooks = createService(t, { backoffMs: [1_000, 1_000], rateLimit: 'partner' }, (_data, context) => {
        announced.push(context.isLastAttempt());
        fail();
      });
      await hooks.emit([1]);
      for (let deploy = 0; deploy < 2; deploy += 1) {
        const app = await hooks.start({ rateLimiters: { partner: { consume: () => Promise.reject(usedUp) } } });
        await t.eventually(() => app.server.load()[0]?.waiting === 1);
        await app.close();
      }
      await hooks.start({ rateLimiters: { partner: { consume: () => Promise.resolve() } } });
      expect(await hooks.untilDeadLetters(1)).toMatchObject([{ deliveries: 3 }]);
      expect(announced).toEqual([false, false, true]);
    });

    it('are not used by a deferral with countsAsAttempt: false, in any instance', async () => {
      let runs = 0;
      const hooks = createService(t, { backoffMs: [hourMs] }, () => {
        runs += 1;
        throw new RetryLaterException(hourMs, 'too many requests', { countsAsAttempt: runs > 3 });
      });
      await hooks.emit([1]);
      for (const [run, failures] of [0, 0, 0, 1].entries()) {
        const app = await hooks.start();
        await eventually(() => runs === run + 1);
        await app.close();
        await hooks.untilFailures(failures);
        expect(await hooks.admin.retries.retry({ service: hooks.service })).toMatchObject({ done: 1 });
      }
      await hooks.start();
      expect(await hooks.untilDeadLetters(1)).toMatchObject([{ deliveries: 2 }]);
    });

    it('are not used by such a deferral of a parked event', async () => {
      let runs = 0;
      const version = { stream: 'contact', key: () => 'a', version: (n: number) => n, waitMs: 0 };
      const hooks = createService(t, { backoffMs: [1_000], version }, (n: number) => {
        if (n === 0 || (runs += 1) > 4) return;
        if (runs === 4) fail();
        throw new RetryLaterException(1, 'too many requests', { countsAsAttempt: false });
      });
      const { server } = await hooks.start({ store: new MemoryEventStore() });
      const parked = new Promise((resolve) => server.on('parked', resolve));
      await hooks.emit([1]);
      await parked;
      await hooks.emit([0]);
      await t.eventually(() => runs === 5);
    });

    it('continue from the count of the server for an event that failed before there were records', async () => {
      let runs = 0;
      const hooks = createService(t, { backoffMs: [hourMs], ackWaitMs: 1_000 }, () => {
        runs += 1;
        throw new RetryLaterException(1_000);
      });
      const earlier = await hooks.start({}, { ackWaitMs: 1_000 });
      await hooks.emit([1]);
      await eventually(() => runs === 1);
      await earlier.close();
      await t.pass(10);
      await hooks.start();
      expect(await hooks.untilDeadLetters(1)).toMatchObject([{ deliveries: 2 }]);
      expect(runs).toBe(2);
    });
  },
  onJetStream,
);

const usedUp = Object.assign(new Error('used up'), { msBeforeNext: 60_000 });

contractByGroup(
  'admin.retries',
  (t, { getGroup }) => {
    const options = { backoffMs: [hourMs, hourMs], perKey: { key } };
    const create = (own: StanSubscriptionOptions, handle?: Handle) => createService(t, own, handle, getGroup);

    it('lists failed events by filter and page, also while the service is down', async () => {
      const { admin, service, subject, ...hooks } = create(options);
      const app = await hooks.start();
      await hooks.emit(forCustomers('acme', 'globex', 'acme'));
      await hooks.untilFailures(1, 1, 1);
      await app.close();
      const { items } = await admin.retries.list({ subject, key: 'globex' });
      const error = 'Error: the partner is down';
      expect(items).toMatchObject([
        { service: getGroup(service), subject, sequence: 2, key: 'globex', failures: 1, error },
      ]);
      expect(Date.parse(items[0]!.retryAt) - Date.parse(items[0]!.since)).toBe(hourMs);
      const first = await admin.retries.list({ service, limit: 2 });
      const second = await admin.retries.list({ service, limit: 2, cursor: first.next });
      expect([...first.items, ...second.items].map(({ sequence }) => sequence).sort()).toEqual([1, 2, 3]);
      expect(second.next).toBeUndefined();
      expect((await admin.retries.list({ service, subject: 'other' })).items).toEqual([]);
    });

    it('retries the events of one key, and deletes every revision of their records with the ack', async () => {
      let isDown = true;
      const { admin, service, ...hooks } = create(options, () => isDown && fail());
      await hooks.start();
      await hooks.emit(forCustomers('acme', 'globex'));
      await hooks.untilFailures(1, 1);
      expect(await admin.retries.retry({ service, key: 'acme' })).toEqual({ done: 1, remaining: 0, warnings: [] });
      await hooks.untilFailures(1, 2);
      isDown = false;
      await eventually(async () => (await admin.retries.retry({ service })).done === 0);
      await hooks.untilFailures();
      const { streams } = (await connectOperator(t)).manager;
      const name = await streams.find(`${getGroup(service)}:waiting.>`);
      await eventually(async () => expect((await streams.info(name)).state.messages).toBe(0));
    });

    it('does not send an event again that is already due', async () => {
      const { admin, service, ...hooks } = create(options);
      const app = await hooks.start();
      await hooks.emit(forCustomers('acme'));
      await hooks.untilFailures(1);
      await app.close();
      await admin.retries.retry({ service });
      const warnings = [expect.stringContaining('1 event that may be running')];
      expect(await admin.retries.deadLetter({ service })).toEqual({ done: 0, remaining: 0, warnings });
    });

    it('dead-letters an event without running it, in an instance that never saw it fail', async () => {
      let runs = 0;
      const { admin, service, subject, ...hooks } = create(options, () => (runs += 1) && fail());
      const app = await hooks.start();
      await hooks.emit(forCustomers('acme', 'acme'));
      await hooks.untilFailures(1, 1);
      await app.close();
      await admin.retries.deadLetter({ service, subject, sequences: [2], by: 'operator' });
      await hooks.start();
      const message = 'requested by operator; last failure: Error: the partner is down';
      expect(await hooks.untilDeadLetters(1)).toMatchObject([{ deliveries: 1, error: { message } }]);
      await hooks.untilFailures(1);
      expect(runs).toBe(2);
    });

    it('does not dead-letter for a handler without deadLetter', async () => {
      const { admin, service, ...hooks } = create({ ...options, deadLetter: false });
      await hooks.start();
      await hooks.emit(forCustomers('acme'));
      await hooks.untilFailures(1);
      const warnings = [expect.stringContaining('without the option deadLetter')];
      expect(await admin.retries.deadLetter({ service })).toMatchObject({ done: 0, warnings });
    });

    it('warns if an action selects no event, as with a misspelled service', async () => {
      const { admin } = create(options);
      const warnings = [expect.stringContaining('no waiting event of "hoks" matches')];
      expect(await admin.retries.retry({ service: 'hoks' })).toEqual({
        done: 0,
        remaining: 0,
        warnings,
        isServiceUnknown: true,
      });
    });

    it('exits with 2 for an unknown service, and with 0 for one without waiting events', async () => {
      const { service, ...hooks } = create(options);
      await hooks.start();
      const retry = (...flags: string[]) => runCommand(t.broker, 'retries', 'retry', '--all', ...flags);
      const err = expect.stringContaining(`no such service; did you mean "${service}"?`);
      expect(await retry('--service', `${service}s`)).toMatchObject({ exitCode: 2, err, out: '' });
      expect(await retry('--service', 'other', '--service', service)).toMatchObject({
        exitCode: 0,
        err: expect.stringContaining('only the last --service counts'),
      });
    });

    it('rejects a misspelled filter of an action', async () => {
      const { admin, service } = create(options);
      await expect(admin.retries.retry({ service, sequence: 1 } as never)).rejects.toThrow('"sequences"');
      await expect(admin.retries.deadLetter({} as never)).rejects.toThrow('"service"');
    });

    it('reads a record of format 1, and ignores a newer one and one without a consumer', async () => {
      const fixture = readFileSync(join(import.meta.dirname, '../released/retry-records/1.json'), 'utf8');
      const { subject, record } = JSON.parse(fixture);
      const { nats, manager } = await connectOperator(t);
      await manager.streams.add({ name: 'waiting', subjects: ['hooks:waiting.>'] });
      await manager.streams.add({ name: 'webhook_2e_due', subjects: ['webhook.due'] });
      await nats.request(subject, JSON.stringify(record));
      const { admin } = create(options);
      const list = async () => (await admin.retries.list({ service: 'hooks' })).items;
      expect(await list()).toEqual([]);
      await manager.consumers.add('webhook_2e_due', { durable_name: 'hooks', ack_policy: 'explicit' });
      expect(await list()).toMatchObject([{ sequence: 42, key: 'acme', failures: 2, deadLetterBy: 'operator' }]);
      await nats.request(subject, JSON.stringify({ ...record, v: 2 }));
      expect(await list()).toEqual([]);
    });

    it('has the commands list, retry and dead-letter', async () => {
      const { service, ...hooks } = create(options);
      const run = (...argv: string[]) => runCommand(t.broker, 'retries', ...argv, '--service', service);
      await hooks.start();
      await hooks.emit(forCustomers('acme', 'globex'));
      await hooks.untilFailures(1, 1);
      expect((await run('list')).out).toMatch(/2 +globex +1 .* in \d+/);
      expect(JSON.parse((await run('list', '1', '--json')).out)).toMatchObject([{ key: 'acme' }]);
      expect(await run('dead-letter')).toMatchObject({ exitCode: 2, err: expect.stringContaining('--all') });
      expect((await run('retry', '--key', 'acme')).out).toBe('1 event will be retried now\n');
      await hooks.untilFailures(1, 2);
      expect((await run('dead-letter', '--key', 'acme', '--key', 'globex')).out).toBe(
        '2 events will be dead-lettered\n',
      );
      await hooks.untilDeadLetters(2);
    });
  },
  onJetStream,
);

contract(
  'perKey',
  (t) => {
    it('runs other keys behind the backlog of a hanging key, and the events sent back use no step', async () => {
      const mayEnd = latch();
      const runs: string[] = [];
      const lastAttempts: boolean[] = [];
      const options = { perKey: { key, concurrency: 2 }, maxInFlight: 10, backoffMs: [hourMs] };
      const hooks = createService(t, options, async ({ customer }: Webhook, context) => {
        runs.push(customer);
        lastAttempts.push(context.isLastAttempt());
        if (customer === 'slow') await mayEnd.promise;
      });
      await hooks.emit(forCustomers(...Array<string>(30).fill('slow'), 'acme'));
      const { server, log } = await hooks.start();
      await eventually(() => expect(runs).toEqual(['slow', 'slow', 'acme']));
      expect(server.load()[0]?.waiting).toBeLessThanOrEqual(3);
      expect(await hooks.list()).toEqual([]);
      mayEnd.open();
      if (t.broker.hasVirtualClock) await t.eventually(async () => (await t.pass(1_000), runs.length === 31));
      expect(lastAttempts).not.toContain(true);
      expect(log.filter(({ level }) => level === 'warn')).toEqual([]);
    });

    it('lets keys take turns at the free slots', async () => {
      const mayStart = latch();
      const runs: string[] = [];
      const hooks = createService(t, { perKey: { key }, concurrency: 1 }, ({ customer }: Webhook) => {
        runs.push(customer);
        return mayStart.promise;
      });
      const { server } = await hooks.start();
      await hooks.emit(forCustomers('a', 'a', 'a', 'a', 'b', 'b', 'c'));
      await eventually(() => server.load()[0]?.waiting === 6);
      mayStart.open();
      await eventually(() => expect(runs.join('')).toBe('aabcaba'));
    });

    it('keeps the failed events of one key out of the window without backoffMs', async () => {
      const handled = latch();
      const hooks = createService(t, { perKey: { key }, maxInFlight: 4 }, ({ customer }: Webhook) =>
        customer === 'acme' ? handled.open() : fail(),
      );
      await hooks.start();
      for (const count of upTo(4).keys()) {
        await hooks.emit(forCustomers('broken'));
        await eventually(async () => (await hooks.list()).length === count + 1);
      }
      await hooks.emit(forCustomers('acme'));
      await handled.promise;
    });

    it('frees the key while an event waits for a retry in the process, and continues after a pause', async () => {
      const runs: number[] = [];
      const options = { perKey: { key: () => 'acme', concurrency: 1 }, retry: { delayMs: 300 } };
      const { subject, ...hooks } = createService(t, options, (n: number) => runs.push(n) === 1 && fail());
      const { server } = await hooks.start();
      await hooks.emit([1, 2]);
      await eventually(() => expect(runs).toEqual([1, 2, 1]));
      await server.pause({ subject });
      await hooks.emit([3, 4]);
      await server.resume({ subject });
      await t.eventually(() => expect(runs).toEqual([1, 2, 1, 3, 4]));
    });

    it('treats a key function that throws as an ordinary failure of that event', async () => {
      const runs: unknown[] = [];
      const hooks = createService(t, { perKey: { key }, backoffMs: [1_000] }, (data) => runs.push(data));
      await hooks.start();
      await hooks.emit([null, { customer: 'acme' }, {}]);
      const error = { message: expect.stringContaining('perKey.key') };
      expect(await hooks.untilDeadLetters(1)).toMatchObject([{ deliveries: 2, error }]);
      expect(runs).toEqual([{ customer: 'acme' }, {}]);
    });
  },
  onJetStream,
);

contract('perSecond', (t) => {
  t.only('nack', 'is shared by instances, for the handler or for each key', async () => {
    for (const options of [{ rateLimit: { perSecond: 20 } }, { perKey: { key, perSecond: 20 } }]) {
      const times: number[] = [];
      const hooks = createService(t, options, () => times.push(Date.now()));
      const apps = await Promise.all([hooks.start(), hooks.start()]);
      const startedAtMs = Date.now();
      await hooks.emit(forCustomers(...Array<string>(16).fill('acme')));
      await eventually(() => times.length === 16);
      // The first two slots may have begun already.
      expect(times.at(-1)! - startedAtMs).toBeGreaterThanOrEqual(13 * 50);
      expect(apps.flatMap(({ server }) => server.problems())).toEqual([]);
    }
  });

  t.only('nack', 'of one key does not hold up another key', async () => {
    const runs: string[] = [];
    const hooks = createService(t, { perKey: { key, perSecond: 0.1 } }, (data: Webhook) => runs.push(data.customer));
    await hooks.start();
    await hooks.emit(forCustomers('a', 'a', 'a', 'a', 'a', 'b'));
    await eventually(() => runs.includes('b'));
    expect(runs.length).toBeLessThan(5);
  });

  t.only('stanWire', 'and perKey fail the start on NATS Streaming', async () => {
    await expect(createService(t, { rateLimit: { perSecond: 1 } }).start()).rejects.toThrow(/"rateLimit".*JetStream/);
    await expect(createService(t, { perKey: { key } }).start()).rejects.toThrow(/"perKey".*JetStream/);
  });
});
