// @module-tag slow
// @module-tag starts-first
import { once } from 'node:events';
import { durableQueue, NonRetriableException } from 'nestjs-stan';
import type { StanContext, StanSubscriptionOptions } from 'nestjs-stan';
import { StanAdmin } from 'nestjs-stan/admin';
import type { StanAdminOptions } from 'nestjs-stan/admin';
import { expect, it } from 'vitest';
import { encodePayload } from '../../../lib/core/dead-letters/dead-letter.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { emitAll, listenerFor, upTo } from '../../support/contract.js';
import { createDeadLetterBytes } from '../../support/dead-letters.js';
import { fresh } from '../../support/fresh.js';
import { contractByGroup } from '../../support/group-rows.js';
import { runCommand } from '../../support/run-command.js';
import { startServiceApp } from '../../support/service-app.js';
import { startTcpProxy } from '../../support/tcp-proxy.js';
import { eventually } from '../../support/wait.js';

const patiently = { timeoutMs: 30_000 };
const getSequences = ({ items }) => items.map(({ sequence }) => sequence);

contractByGroup(
  'StanAdmin',
  (t, { getGroup }) => {
    function createAdmin(options: StanAdminOptions = {}) {
      const { url: servers, clusterId, driver, monitoringUrl: monitoring } = t.broker;
      const admin = new StanAdmin({ servers, clusterId, driver, monitoring, ...options });
      cleanUpAfterTest(() => admin.close());
      return admin;
    }

    async function startService(handle: (event: { id: number }) => unknown, options: StanSubscriptionOptions = {}) {
      const [service, subject] = [fresh('orders'), fresh('placed')];
      const controllers = [listenerFor(subject, { ...durableQueue(getGroup(service)), ...options }, handle)];
      return { service, subject, ...(await startServiceApp(t.broker, { options: { service }, controllers })) };
    }

    it('pauses and resumes without reading the old messages of the control channel, and keeps an old pause', async () => {
      const { service, subject, client } = await startService(() => undefined);
      const paused = [{ subject: 'old', by: 'ann', at: new Date().toISOString() }];
      const store = (more = {}) => client.emitAsync(`${service}:control`, { version: 1, paused, ...more });
      const padding = 'x'.repeat(100_000);
      for (let count = 0; count < 20; count += 1) await store({ padding });
      await Promise.all(Array.from({ length: 1_100 }, () => store()));
      const proxy = await startTcpProxy(() => t.broker.port);
      const admin = createAdmin({ servers: proxy.url });
      const listPaused = async () => (await admin.paused({ service })).items.map((one) => one.subject);

      await admin.pause({ service, subject });
      expect(await listPaused()).toEqual(['old', subject]);
      await admin.resume({ service, subject });
      expect(await listPaused()).toEqual(['old']);
      expect(proxy.bytesToClients).toBeLessThan(20 * padding.length);
    });

    /** A queue with one dead letter for each error message. */
    async function createQueue(messages: string[], fields = {}) {
      const queue = fresh('dead');
      const client = await t.rawClient();
      const add = (message: string) =>
        client.publish(queue, createDeadLetterBytes({ error: { name: 'Error', message }, ...fields }));
      for (const message of messages) await add(message);
      return { queue, add, sequences: await t.broker.facts.sequences(queue) };
    }

    it.each(['handler', 'subject'] as const)(
      'lists a dead letter with its root cause, and finds its event handled after a replay to the %s',
      async (target) => {
        let isBroken = true;
        const { service, subject, client } = await startService(() => {
          if (isBroken) throw new NonRetriableException('not saved', { cause: new RangeError('value too long') });
        });
        const admin = createAdmin();
        await client.emitAsync(subject, { id: 1 }, { id: 'first', key: 'order-1' });
        const [entry] = await eventually(async () => {
          const { items } = await admin.deadLetters.list({ service });
          return items.length > 0 && items;
        }, patiently);
        expect(entry).toMatchObject({ subject, eventId: 'first', error: { cause: 'RangeError: value too long' } });
        const getState = async () => (await admin.events({ subject, key: 'order-1' })).items[0]?.services[0]?.state;
        expect(await getState()).toBe('dead-lettered');

        isBroken = false;
        const request = { service, sequences: [entry.sequence], target, by: 'on-call' };
        expect(await admin.deadLetters.replay(request)).toMatchObject({ done: 1, remaining: 0 });
        await eventually(async () => expect(await getState()).toBe('handled-after-replay'), patiently);
        expect(await admin.deadLetters.replay(request)).toMatchObject({ done: 0, remaining: 0 });
        expect(await admin.deadLetters.entry({ service, sequence: entry.sequence })).toMatchObject({
          state: 'replayed',
          done: { by: 'on-call' },
          payload: { text: '{"id":1}' },
        });
      },
    );

    it('lists long runs, and cancels one only if it can become a dead letter', async () => {
      const [service, subject, plain] = [fresh('reports'), fresh('export'), fresh('import')];
      const handle = async (_data: unknown, { signal }: StanContext) => {
        await once(signal, 'abort');
        signal.throwIfAborted();
      };
      const controllers = [
        listenerFor(subject, durableQueue(getGroup(service)), handle),
        listenerFor(plain, { deadLetter: false }, handle),
      ];
      const { client } = await startServiceApp(t.broker, { options: { service, drainTimeoutMs: 100 }, controllers });
      for (const one of [subject, plain]) await client.emitAsync(one, {});
      const { running, deadLetters } = createAdmin();
      const runs = await eventually(async () => {
        const { items } = await running.list({ service });
        return items.length === 2 && items;
      }, patiently);
      const [cancellable, other] = [subject, plain].map((one) => runs.find((run) => run.subject === one)!);
      expect([cancellable, other]).toMatchObject([
        { handler: 'Listener.handle', canCancel: true },
        { canCancel: false },
      ]);
      await Promise.all([
        expect(running.cancel(other!)).rejects.toMatchObject({ code: 'STAN_REJECTED' }),
        expect(running.cancel({ service, subject, sequence: 999_999 })).rejects.toMatchObject({
          code: 'STAN_NOT_FOUND',
        }),
        running.cancel({ ...cancellable!, by: 'ann@laptop' }),
      ]);
      const groups = [{ subject, error: { message: 'requested by ann@laptop' } }];
      await eventually(
        async () => expect((await deadLetters.groups({ service })).items).toMatchObject(groups),
        patiently,
      );
    });

    it('reports how many replayed events were handled, and how many failed again', async () => {
      let brokenBelow = 5;
      const { service, subject, client } = await startService(({ id }) => {
        if (id < brokenBelow) throw new NonRetriableException('not saved');
      });
      const { deadLetters } = createAdmin();
      await emitAll(
        client,
        subject,
        upTo(5).map((id) => ({ id })),
      );
      await eventually(async () => (await deadLetters.list({ service })).items.length === 5, patiently);
      brokenBelow = 2;
      const { done: last } = await deadLetters.replay({ service, all: true });
      const outcome = { handled: 3, failedAgain: 2, pending: 0 };
      await eventually(async () => expect(await deadLetters.outcome({ service, last })).toEqual(outcome), patiently);

      brokenBelow = 0;
      const { err } = await runCommand(
        t.broker,
        'dead-letters',
        'replay',
        '--to-subject',
        '--all',
        '--service',
        service,
      );
      expect(err).toMatch(/sent to every service/);
    });

    it('searches from the newest event, page by page', async () => {
      const subject = fresh('placed');
      await emitAll(
        await t.client(),
        subject,
        upTo(300).map((id) => ({ id, kind: id % 70 })),
      );
      const admin = createAdmin();
      const ids: number[][] = [];
      let cursor: string | undefined;
      do {
        const page = await admin.events({ subject, where: 'kind=0', order: 'newest', limit: 2, cursor });
        ids.push(page.items.map(({ payload }) => JSON.parse(payload.text).id));
        cursor = page.next;
      } while (cursor !== undefined);
      expect(ids).toEqual([[280, 210], [140, 70], [0]]);
      const { items } = await admin.events({ subject, order: 'newest', limit: 2 });
      expect(items.map(({ payload }) => JSON.parse(payload.text).id)).toEqual([299, 298]);
    });

    it('does not claim that a service handled an event that is older than its subscription', async () => {
      const [service, subject] = [fresh('audit'), fresh('placed')];
      const start = (name: string, startAt: 'first' | 'lastReceived', seen: unknown[]) =>
        startServiceApp(t.broker, {
          options: { service: name },
          controllers: [listenerFor(subject, { startAt }, (event) => void seen.push(event))],
        });
      const { client } = await start(fresh('orders'), 'first', []);
      for (const id of [1, 2]) await client.emitAsync(subject, { id });
      const seen: unknown[] = [];
      await start(service, 'lastReceived', seen);
      const admin = createAdmin();
      const services = await eventually(async () => {
        const { items } = await admin.events({ subject, where: 'id=1' });
        return seen.length > 0 && items[0].services.every(({ state }) => state === 'handled') && items[0].services;
      }, patiently);
      expect(seen).toEqual([{ id: 2 }]);
      // JetStream records that the other service started at the first event.
      const unproven = services.filter((one) => one.mayPredateSubscription === true).map((one) => one.service);
      expect(unproven).toContain(service);
      expect(unproven).toHaveLength(admin.driver === 'stan' ? 2 : 1);
      const { out } = await runCommand(t.broker, 'find', subject, '--where', 'id=1');
      expect(out).toContain(`${service}: acked, unless its subscription started after this event`);
    });

    it('says what is left if forget cannot delete the records, and fails in time if the database is silent', async () => {
      const { service, app } = await startService(() => undefined);
      await app.close();
      const forgetWith = (respond: (value: unknown) => Promise<unknown>) => {
        const records = {
          count: () => respond({ versions: 1, inbox: 0, parked: 0, runs: 0 }),
          delete: () => Promise.reject(new Error('read-only')),
        };
        const openAdmin = () => ({ outbox: { exists: () => respond(false) }, getServiceRecords: () => records });
        return createAdmin({ stores: [{ openAdmin }] as never, timeoutMs: 2_000 }).forget({ service, records: true });
      };
      await expect(forgetWith(() => new Promise(() => undefined))).rejects.toThrow('no response within 2000 ms');
      await expect(forgetWith((value) => Promise.resolve(value))).rejects.toThrow(
        /read-only .*may still take effect.* are removed, but its records may remain/,
      );
    });

    it('replays an edited payload to the handler', async () => {
      const seen: number[] = [];
      const { service, subject, client } = await startService(({ id }) => {
        if (id < 0) throw new NonRetriableException('negative');
        seen.push(id);
      });
      const { deadLetters } = createAdmin();
      await client.emitAsync(subject, { id: -1 });
      await eventually(async () => (await deadLetters.list({ service })).items.length > 0, patiently);
      const sequences = getSequences(await deadLetters.list({ service }));
      await deadLetters.replay({ service, sequences, edit: () => Buffer.from('{"id":1}') });
      await eventually(() => expect(seen).toEqual([1]), patiently);
    });

    it('pages and searches dead letters newest first, within the limit of a search', async () => {
      const { queue, sequences } = await createQueue(['no seat', 'sold out', 'no seat', 'sold out', 'sold out']);
      const [one, two, three, four, five] = sequences;
      const { deadLetters } = createAdmin({ limits: { searchedEvents: 2 } });
      const readPages = async (query) => {
        const pages: number[][] = [];
        for (let cursor: string | undefined, isFirst = true; isFirst || cursor !== undefined; isFirst = false) {
          const page = await deadLetters.list({ queue, cursor, ...query });
          pages.push(getSequences(page));
          cursor = page.next;
        }
        return pages;
      };
      expect(await readPages({ limit: 3 })).toEqual([
        [five, four, three],
        [two, one],
      ]);
      expect(await readPages({ q: 'NO SEAT' })).toEqual([[], [three], [one]]);
      expect(await readPages({ q: 'sold', limit: 1 })).toEqual([[five], [four], [two]]);
    });

    it('drops a group up to the last entry seen, in bounded steps', async () => {
      const { queue, add } = await createQueue(['no seat 1', 'sold out', 'no seat 2', 'no seat 3']);
      const { deadLetters } = createAdmin({ limits: { actionEntries: 2 } });
      const { items } = await deadLetters.groups({ queue });
      expect(items).toMatchObject([{ open: 3, error: { message: 'no seat *' } }, { open: 1 }]);
      await add('no seat 4');
      const drop = () => deadLetters.drop({ queue, group: items[0].id, upTo: items[0].lastSequence });
      expect([await drop(), await drop(), await drop()]).toMatchObject([
        { done: 2, remaining: 1 },
        { done: 1, remaining: 0 },
        { done: 0, remaining: 0 },
      ]);
      const open = (await deadLetters.list({ queue })).items.map(({ error }) => error.message);
      expect(open).toEqual(['no seat 4', 'sold out']);
    });

    it('redacts before searching and truncating, also inside a dead letter that is read as an event', async () => {
      const payload = encodePayload(Buffer.from('{"pin":"4711","name":"Ann"}'));
      const { queue, sequences } = await createQueue(['no seat'], { payload, headers: { token: 'hunter2' } });
      const redact = {
        payload: (data: Buffer) => Buffer.from(data.toString().replace(/"pin":"\d+"/, '"pin":"*"')),
        headers: () => ({}),
      };
      const admin = createAdmin({ redact });
      const [sequence] = sequences;
      const count = async (q: string) => (await admin.deadLetters.list({ queue, q })).items.length;
      expect([await count('ann'), await count('4711'), await count('hunter2')]).toEqual([1, 0, 0]);
      const [event] = (await admin.events({ subject: queue, sequence })).items;
      expect(event.payload.text).toContain('Ann');
      expect(event.payload.text).not.toMatch(/4711|hunter2/);
      const entry = await createAdmin({ redact, limits: { payloadBytes: 10 } }).deadLetters.entry({ queue, sequence });
      expect([entry.headers, entry.payload]).toEqual([
        {},
        { text: '{"pin":"*"', encoding: 'utf8', bytes: 27, truncated: true },
      ]);
    });

    it('continues a bounded search for events at its cursor', async () => {
      const subject = fresh('placed');
      await emitAll(
        await t.client(),
        subject,
        upTo(5).map((index) => ({ isLast: index === 4 })),
      );
      const admin = createAdmin({ limits: { searchedEvents: 3 } });
      const first = await admin.events({ subject, where: 'isLast=true' });
      expect(first).toMatchObject({ items: [], searched: 3 });
      const second = await admin.events({ subject, where: 'isLast=true', cursor: first.next });
      expect([second.items.length, second.searched, second.next]).toEqual([1, 2, undefined]);
    });

    it('rejects unknown names and bad arguments, and creates no channel', async () => {
      const [admin, name] = [createAdmin(), fresh('tpyo')];
      const { deadLetters } = admin;
      for (const call of [
        () => deadLetters.list({ service: name }),
        () => deadLetters.groups({ queue: name }),
        () => admin.events({ subject: name, id: '1' }),
      ])
        await expect(call()).rejects.toMatchObject({ code: 'STAN_NOT_FOUND' });
      for (const query of [{}, { queue: name, limit: 0 }, { queue: name, cursor: 'x' }, { service: { $ne: '' } }])
        await expect(deadLetters.list(query)).rejects.toMatchObject({ code: 'STAN_INVALID_OPTION' });
      for (const subject of [name, `${name}:dead`]) expect(await t.broker.facts.channel(subject)).toBeUndefined();
    });

    it('pauses and resumes a queue group that is not named after its service, and shows the pause', async () => {
      const group = fresh('checkout');
      const seen: number[] = [];
      const { subject, client, server, service } = await startService(({ id }) => seen.push(id), {
        queueGroup: group,
        durableName: group,
      });
      const admin = createAdmin();
      await admin.pause({ service: group, subject, by: 'on-call' });
      await eventually(() =>
        server.subscriptions().some((entry) => entry.subject === subject && entry.state === 'paused'),
      );
      await client.emitAsync(subject, { id: 1 });
      await eventually(async () => {
        const { subscriptions, findings } = await admin.overview();
        expect(
          subscriptions.filter((entry) => entry.service === group || entry.subject.startsWith(service)),
        ).toMatchObject([
          { subject, state: 'paused', behind: 1, oldestAt: expect.any(String), pause: { by: 'on-call' } },
        ]);
        expect(findings.find((entry) => entry.service === group)).toMatchObject({
          rule: 'paused',
          remedy: `nestjs-stan resume ${subject} --service ${service}/${group}`,
        });
      }, patiently);
      await admin.resume({ service: group, subject });
      await eventually(() => seen.length === 1, patiently);
    });

    it('reports a service whose handlers hang as stalled, but not a slow one with a full window', async () => {
      let release = (): void => undefined;
      const blocked = new Promise<void>((resolve) => (release = resolve));
      const hanging = await startService(() => blocked, { ackWaitMs: 1_000, maxInFlight: 2 });
      const slow = await startService(() => blocked, { ackWaitMs: 60_000, maxInFlight: 2 });
      cleanUpAfterTest(release);
      for (const { client, subject } of [hanging, slow]) await emitAll(client, subject, upTo(10));
      const admin = createAdmin();
      await eventually(async () => {
        const { findings } = await admin.overview();
        const stalled = findings.filter(
          ({ rule, service, owner = service }) =>
            rule === 'stalled' && [hanging.service, slow.service].includes(owner!),
        );
        expect(stalled).toMatchObject([
          { service: getGroup(hanging.service), finding: expect.stringContaining('has been running in') },
        ]);
      }, patiently);
      const { out } = await runCommand(t.broker, 'lag');
      expect(out).toContain(slow.subject);
      expect(out).not.toMatch(new RegExp(`:control|${slow.service}:dead`));
    });

    it('finds an event in the outbox while the broker is down, and lists the broker once', async () => {
      const subject = fresh('placed');
      const entry = { service: 'orders', subject, id: 'first', ref: '1', headerText: '', addedAtMs: Date.now() };
      const openAdmin = () => ({ outbox: { exists: async () => true, list: async () => [entry] } });
      const proxy = await startTcpProxy(() => t.broker.port);
      proxy.refuse();
      const monitoring = t.broker.driver === undefined ? `127.0.0.1:${new URL(proxy.url).port}` : undefined;
      const admin = createAdmin({ servers: proxy.url, monitoring, timeoutMs: 500, stores: [{ openAdmin }] as never });
      expect(await admin.events({ subject, id: 'first' })).toMatchObject({
        outbox: [{ id: 'first' }],
        unavailable: [{ source: 'broker' }],
      });
    });

    it('lists a broker that is down as unavailable, and connects again when it is back', async () => {
      const proxy = await startTcpProxy(() => t.broker.port);
      const { queue } = await createQueue(['no seat']);
      const admin = createAdmin({ servers: proxy.url, timeoutMs: 1_500 });
      proxy.refuse();
      expect((await admin.overview()).unavailable).toMatchObject([{ source: 'broker' }]);
      proxy.restore();
      await eventually(async () => expect((await admin.deadLetters.list({ queue })).items).toHaveLength(1), patiently);
    });
  },
  { clock: 'real' },
);
