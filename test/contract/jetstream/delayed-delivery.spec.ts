// @module-tag slow
// What keeps an acknowledged delayed event from getting lost: the durable source, its audit, and the checks before a publish.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect, headers } from '@nats-io/transport-node';
import { durableQueue, StanHealthIndicator } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { describe, expect, it } from 'vitest';
import { systemClock } from '../../../lib/core/util/clock.js';
import { driverFactoryKey } from '../../../lib/core/options/connection.js';
import { auditIntervalMs } from '../../../lib/drivers/jetstream/delayed/delivery-audit.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { contract, listenerFor, upTo } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { natsServerDelaySupport, startRealServer } from '../../support/real-server.js';
import { runCommand } from '../../support/run-command.js';
import { startStanApp, startStanClient } from '../../support/stan-app.js';
import { eventually } from '../../support/wait.js';

const hourMs = 3_600_000;
const laterConfig = { name: 'later', subjects: ['_later.>', '_due.>'], allow_msg_ttl: true, allow_msg_schedules: true };
const plainSource = (subject) => ({ name: 'later', subject_transforms: [{ src: `_due.${subject}`, dest: subject }] });

/** A driver whose audit runs when the test calls `audit()`, instead of every 30 s. */
function withManualAudit(options = {}) {
  const choice = jetstream(options);
  let run;
  const clock = {
    ...systemClock,
    startTimer(ms, callback) {
      const timer = systemClock.startTimer(ms, callback);
      if (ms !== auditIntervalMs) return timer;
      timer.cancel();
      run = callback;
      return timer;
    },
  };
  const audit = async () => {
    const current = run;
    run = undefined;
    current();
    await eventually(() => run !== undefined, { what: 'the end of the audit', timeoutMs: 30_000 });
  };
  return {
    driver: { ...choice, [driverFactoryKey]: (connection) => choice[driverFactoryKey](connection, clock) },
    audit,
  };
}

async function connectOperator(url, login = {}) {
  const connection = await connect({ servers: url, ...login });
  cleanUpAfterTest(() => connection.close());
  const request = async (subject, body = {}) =>
    JSON.parse((await connection.request(`$JS.API.${subject}`, JSON.stringify(body), { timeout: 10_000 })).string());
  const change = async (subject, body = {}) => expect((await request(subject, body)).error).toBeUndefined();
  const info = (stream) => request(`STREAM.INFO.${stream}`);
  return {
    request,
    change,
    info,
    add: (config) => change(`STREAM.CREATE.${config.name}`, config),
    update: async (stream, settings) =>
      change(`STREAM.UPDATE.${stream}`, { ...(await info(stream)).config, ...settings }),
    countDue: async (subject) =>
      (await request('STREAM.INFO.later', { subjects_filter: `_due.${subject}` })).state.subjects?.[
        `_due.${subject}`
      ] ?? 0,
    /** Stores a schedule as any client can, without the checks of this package. */
    async schedule(subject, data, atMs) {
      const lines = headers();
      lines.set('Nats-Schedule', `@at ${new Date(atMs).toISOString()}`);
      lines.set('Nats-Schedule-Target', `_due.${subject}`);
      const options = { headers: lines, timeout: 10_000 };
      const ack = await connection.request(`_later.${subject}.${fresh('id')}`, JSON.stringify(data), options);
      expect(ack.json()).toMatchObject({ stream: 'later' });
    },
  };
}

function collectWarnings(client) {
  const warnings: string[] = [];
  client.on('warning', ({ error }) => void warnings.push(error.message));
  return warnings;
}

const needsDurableSources = 'needs nats-server 2.14';

contract(
  'delivery of delayed events',
  (t) => {
    const patiently = { timeoutMs: 30_000, intervalMs: 100 };
    const advanceUntil = (check) => t.eventually(check, patiently);
    const setUp = async () => {
      const operator = await connectOperator(t.broker.url);
      await operator.request('STREAM.DELETE.later');
      return { operator, subject: fresh('order') };
    };
    const subscribe = async (subject, options = {}) => {
      const seen: unknown[] = [];
      const { driver, audit } = withManualAudit(options);
      const controllers = [listenerFor(subject, durableQueue('orders'), (data) => void seen.push(data))];
      return { seen, audit, ...(await t.app({ server: { driver }, controllers })) };
    };
    const doctor = async (prefix = 'delayed') =>
      JSON.parse((await runCommand(t.broker, 'doctor', '--json')).out).filter(({ rule }) => rule.startsWith(prefix));

    describe.skipIf(t.name === 'jetstream' && natsServerDelaySupport() !== 'durable')(needsDurableSources, () => {
      it('keeps due events while the source is missing, which doctor reports and a subscriber repairs', async () => {
        const { operator, subject } = await setUp();
        const { seen, audit, log, server } = await subscribe(subject);
        await (await t.client()).emitAsync(subject, 'waits', { delayMs: hourMs });
        expect((await operator.info('later')).config.max_age).toBe(0);
        expect(await doctor()).toEqual([]);
        await operator.update(subject, { sources: [] });
        await operator.schedule(subject, 'due', 0);
        await advanceUntil(async () => (await operator.countDue(subject)) === 1);
        expect(await doctor()).toMatchObject([{ severity: 'error', rule: 'delayed-events-undelivered', subject }]);
        expect((await operator.info(subject)).config.sources ?? []).toEqual([]);

        await audit();
        await advanceUntil(() => expect(seen).toEqual(['due']));
        expect(log.filter(({ text }) => text.includes('was restored'))).toHaveLength(1);
        expect(server.problems()).toEqual([]);
        await advanceUntil(async () => {
          await audit();
          return (await operator.countDue(subject)) === 0;
        });
        expect((await operator.info('later')).state.messages).toBe(1);
        expect((await runCommand(t.broker, 'lag', '--json')).out).not.toContain('_due');
      });

      it('is restored by a publisher after the consumer, or the whole stream "later", was deleted', async () => {
        const { operator, subject } = await setUp();
        const { seen } = await subscribe(subject);
        const { driver, audit } = withManualAudit();
        const client = await t.client({ driver });
        await client.emitAsync(subject, 'waits', { delayMs: hourMs });
        const [{ consumer }] = (await operator.info(subject)).config.sources;
        await operator.change(`CONSUMER.DELETE.later.${consumer.name}`);
        await audit();
        await operator.change(`CONSUMER.INFO.later.${consumer.name}`);

        await operator.change('STREAM.DELETE.later');
        await t.broker.advance(1);
        await client.emitAsync(subject, 1, { delayMs: 0 });
        await advanceUntil(() => expect(seen).toEqual([1]));
        const { sources } = (await operator.info(subject)).config;
        expect(sources).toHaveLength(1);
        expect(sources[0].consumer.name).not.toBe(consumer.name);
      });

      it("degrades health while streams: 'require' forbids the repair, and recovers with the advised source", async () => {
        const { operator, subject } = await setUp();
        await operator.add(laterConfig);
        await operator.add({ name: subject, subjects: [subject] });
        const { seen, audit, server } = await subscribe(subject, { streams: 'require' });
        const health = new StanHealthIndicator({ server });
        cleanUpAfterTest(() => health.close());
        await operator.schedule(subject, 'due', 0);
        await audit();
        expect((await health.check()).stan.status).toBe('degraded');
        const source = /add to its sources (\{.*\})$/.exec(server.problems()[0]!)![1]!;
        await operator.update(subject, { sources: [JSON.parse(source)] });
        await audit();
        await advanceUntil(() => expect(seen).toEqual(['due']));
        expect((await health.check()).stan.status).toBe('up');
      });

      it('takes over from a plain source without repeating or missing an event', async () => {
        const { operator, subject } = await setUp();
        await operator.add({ ...laterConfig, max_age: 24 * hourMs * 1e6 });
        await operator.add({ name: subject, subjects: [subject], sources: [plainSource(subject)] });
        const { seen, audit } = await subscribe(subject);
        await operator.schedule(subject, 'before', 0);
        await advanceUntil(() => expect(seen).toEqual(['before']));
        expect(await doctor()).toMatchObject([{ severity: 'warning', rule: 'delayed-events-unprotected', subject }]);
        await operator.schedule(subject, 'after', Date.now() + 1_500);
        await audit();
        expect((await operator.info(subject)).config.sources).toMatchObject([{ consumer: expect.anything() }]);
        expect((await operator.info('later')).config.max_age).toBe(0);
        await advanceUntil(() => expect(seen).toContain('after'));
        expect(new Set(seen)).toEqual(new Set(['before', 'after']));
        expect(seen.filter((data) => data === 'before')).toHaveLength(1);
      });

      it('loses the max_age of earlier releases when any service starts, but not when doctor reports it', async () => {
        const { operator, subject } = await setUp();
        await operator.add({ ...laterConfig, max_age: 24 * hourMs * 1e6 });
        await operator.schedule(fresh('other'), 1, Date.now() + 48 * hourMs);
        const finding = /"later" has a max_age of 1d, so a server restart deletes .* it has 1 delayed event/;
        expect(await doctor('forgets')).toContainEqual(
          expect.objectContaining({
            finding: expect.stringMatching(finding),
            remedy: expect.stringMatching(/^before the next server restart.*nats stream edit later --max-age=0s$/),
          }),
        );
        expect((await operator.info('later')).config.max_age).toBeGreaterThan(0);
        const { log } = await subscribe(subject);
        await eventually(async () => (await operator.info('later')).config.max_age === 0);
        expect(log.filter(({ level }) => level === 'warn')).toEqual([]);
        await operator.change('STREAM.DELETE.later');
      });

      it("warns once of an operator's max_age, and removes it with existing: 'update'", async () => {
        const { operator, subject } = await setUp();
        await operator.add({ ...laterConfig, max_age: 7 * 24 * hourMs * 1e6 });
        const { driver, audit } = withManualAudit();
        const client = await t.client({ driver });
        const warnings = collectWarnings(client);
        await client.emitAsync(subject, 1, { delayMs: hourMs });
        await audit();
        expect(warnings).toEqual([
          expect.stringMatching(/max_age of 7d, so a server restart deletes.*nats stream edit later --max-age=0s/),
        ]);
        const updating = await t.client({ driver: jetstream({ existing: 'update' }) });
        await updating.emitAsync(subject, 2, { delayMs: hourMs });
        expect((await operator.info('later')).config.max_age).toBe(0);
      });

      it.runIf(t.name === 'embedded-jetstream')(
        'purges the due events of a plain source after a day, and keeps waiting ones (needs a virtual clock)',
        async () => {
          const { operator, subject } = await setUp();
          const { driver, audit } = withManualAudit({ consumers: 'require' });
          const client = await t.client({ driver });
          await client.emitAsync(subject, 'waits', { delayMs: 720 * hourMs });
          for (const hours of [1, 1, 1, 5, 5]) await client.emitAsync(subject, hours, { delayMs: hours * hourMs });
          const countDueAfter = async (hours) => {
            await t.broker.advance(hours * hourMs);
            await audit();
            return operator.countDue(subject);
          };
          expect([await countDueAfter(24), await countDueAfter(3), await countDueAfter(4)]).toEqual([5, 2, 0]);
          expect((await operator.info('later')).state.messages).toBe(1);
          expect((await operator.info(subject)).state.messages).toBe(5);
        },
      );

      it("keeps a plain source with streams: 'require', and warns once of it and of a missing duplicate window", async () => {
        const { operator, subject } = await setUp();
        await operator.add(laterConfig);
        await operator.add({ name: subject, subjects: [subject], sources: [plainSource(subject)] });
        const { seen } = await subscribe(subject, { streams: 'require' });
        const { driver, audit } = withManualAudit({ streams: 'require' });
        const client = await t.client({ driver });
        const warnings = collectWarnings(client);
        await client.emitAsync(subject, 1, { delayMs: 0 });
        await advanceUntil(() => expect(seen).toEqual([1]));
        await audit();
        expect(warnings).toEqual([
          expect.stringContaining('without acks'),
          expect.stringContaining('duplicate window'),
        ]);

        const [, config, source] = /the consumer (\{.*\}), then replace the source with (\{.*\})$/.exec(warnings[0]!)!;
        const consumer = JSON.parse(config!);
        await operator.change(`CONSUMER.CREATE.later.${consumer.durable_name}`, {
          stream_name: 'later',
          config: consumer,
        });
        await operator.update(subject, { sources: [JSON.parse(source!)] });
        await client.emitAsync(subject, 2, { delayMs: 0 });
        await advanceUntil(() => expect(seen).toEqual([1, 2]));
        expect(await doctor()).toEqual([]);
      });

      it('sets up one source for all subjects of a pattern, also when clients start together', async () => {
        const { operator, subject: root } = await setUp();
        const patterns = upTo(3).map((index) => `${root}.${index}.>`);
        await operator.add({ name: root, subjects: patterns });
        const clients = await Promise.all(upTo(2).map(() => t.client()));
        const emit = (client) =>
          upTo(3).flatMap((index) =>
            upTo(10).map((id) => client.emitAsync(`${root}.${index}.${id}`, id, { delayMs: 0 })),
          );
        await Promise.all(clients.flatMap(emit));
        // Two clients can still undo each other's update; the audit repairs that.
        const audits = await Promise.all(patterns.map((pattern) => subscribe(pattern)));
        for (const { audit } of audits) await audit();
        await advanceUntil(async () => expect((await operator.info(root)).state.messages).toBeGreaterThanOrEqual(60));
        expect((await operator.info(root)).config.sources).toHaveLength(3);
        expect((await operator.info('later')).state.consumer_count).toBe(3);
      });

      it("delivers the largest event that fits a stream's max_msg_size, and rejects a larger one", async () => {
        const { operator, subject: root } = await setUp();
        const subject = `${root}.订单.expirée`;
        await operator.add({ name: root, subjects: [`${root}.*.>`], max_msg_size: 2_000 });
        const client = await t.client();
        const options = { id: 'a b.c', delayMs: 0, ttlMs: hourMs, headers: { tenant: 'de' } };
        const error = await client.emitAsync(subject, 'x'.repeat(2_000), options).catch((thrown: unknown) => thrown);
        expect(error).toMatchObject({ code: 'STAN_PUBLISH_REFUSED', retryable: false, mayBeStored: false });
        const excess = Number(/up to (\d+) bytes.*max_msg_size/.exec((error as Error).message)![1]) - 2_000;
        await client.emitAsync(subject, 'x'.repeat(2_000 - excess), options);
        await advanceUntil(async () => (await operator.info(root)).state.messages === 1);
      });

      it('rejects new events before a full "later" would drop waiting ones', async () => {
        const { operator, subject } = await setUp();
        await operator.add({ ...laterConfig, max_bytes: 50_000 });
        const client = await t.client();
        const emit = (id) => client.emitAsync(subject, 'x'.repeat(1_000), { id: `id-${id}`, delayMs: hourMs });
        const results = await Promise.allSettled(upTo(100).map(emit));
        const rejected = results.filter(({ status }) => status === 'rejected');
        expect(rejected.at(-1)).toMatchObject({ reason: { message: expect.stringContaining('raise its max_bytes') } });
        expect((await operator.info('later')).state).toMatchObject({ first_seq: 1, messages: 100 - rejected.length });
        expect(await doctor()).toMatchObject([{ rule: 'delayed-events-full' }]);
        for (const id of upTo(10)) expect(await client.cancel(subject, `id-${id}`)).toBe(true);
        await emit(0);
      });

      it('acks a steady flow of events without waiting for a pause in it', async () => {
        const { operator, subject } = await setUp();
        const client = await t.client();
        const isAcked = async () =>
          (await operator.request('CONSUMER.LIST.later')).consumers[0].ack_floor.stream_seq > 0;
        await advanceUntil(async () => {
          await client.emitAsync(subject, 1, { delayMs: 0 });
          return isAcked();
        });
      });

      it('reports a subject that no stream captures', async () => {
        const { operator, subject } = await setUp();
        await (await t.client()).emitAsync(subject, 1, { delayMs: hourMs });
        await operator.change(`STREAM.DELETE.${subject}`);
        expect(await doctor()).toMatchObject([
          { subject, finding: expect.stringContaining('no stream has the subject') },
        ]);
      });

      it.runIf(t.name === 'embedded-jetstream')(
        'reports an event that the target rejects, and delivers all once the limit is raised (needs a virtual clock)',
        async () => {
          const { operator, subject } = await setUp();
          const { seen, audit, server, log } = await subscribe(subject);
          const client = await t.client();
          await client.emitAsync(subject, 'x'.repeat(2_000), { delayMs: 1_000 });
          await client.emitAsync(subject, 'small', { delayMs: 2_000 });
          await operator.update(subject, { max_msg_size: 1_000 });
          await t.broker.advance(5_000);
          await audit();
          expect(server.problems()).toEqual([]);
          await t.broker.advance(30_000);
          await audit();
          await audit();
          expect(server.problems()).toEqual([
            expect.stringMatching(/has not stored event \d+ of "later".*max_msg_size/),
          ]);
          expect(log.filter(({ text }) => text.includes('has not stored'))).toHaveLength(1);
          expect(await doctor()).toMatchObject([{ severity: 'error', rule: 'delayed-events-undelivered', subject }]);
          await operator.update(subject, { max_msg_size: -1 });
          await advanceUntil(() => expect(seen).toEqual(['x'.repeat(2_000), 'small']));
          await audit();
          expect(server.problems()).toEqual([]);
        },
      );

      it.runIf(t.name === 'embedded-jetstream')(
        'reports nothing after a time in the past, a cancel or a replacement (needs a virtual clock)',
        async () => {
          const { subject } = await setUp();
          const { seen, audit, server, log } = await subscribe(subject);
          const client = await t.client();
          await client.emitAsync(subject, 'past', { at: new Date(0) });
          for (const id of ['cancelled', 'replaced']) await client.emitAsync(subject, id, { id, delayMs: 20_000 });
          await client.cancel(subject, 'cancelled');
          await client.emitAsync(subject, 'replacement', { id: 'replaced', delayMs: hourMs });
          await advanceUntil(() => expect(seen).toEqual(['past']));
          await t.broker.advance(90_000);
          await audit();
          expect([seen, server.problems(), await doctor()]).toEqual([['past'], [], []]);
          expect(log.filter(({ text }) => text.includes('delayed events'))).toEqual([]);
        },
      );

      it('does not lose a replacement, or deliver a cancelled event, when the old ones are just firing', async () => {
        const { subject } = await setUp();
        const { seen } = await subscribe(subject);
        const client = await t.client();
        const ids = upTo(t.name === 'jetstream' ? 1_000 : 40).map((id) => `offer-${id}`);
        const at = new Date(Date.now() + 2_000);
        await Promise.all(ids.map((id) => client.emitAsync(subject, id, { id, at })));
        await t.pass(t.broker.hasVirtualClock ? 2_000 : Math.max(0, at.getTime() - Date.now()) + 5);
        const [replaced, cancelled] = [ids.slice(-20), ids.slice(-40, -20)];
        const [wasCancelled] = await Promise.all([
          Promise.all(cancelled.map((id) => client.cancel(subject, id))),
          ...replaced.map((id) => client.emitAsync(subject, `new ${id}`, { id, delayMs: 1_000 })),
        ]);
        expect(wasCancelled).not.toContain(true);
        const expected = [...ids, ...replaced.map((id) => `new ${id}`)];
        await advanceUntil(() => expect(seen.toSorted()).toEqual(expected.toSorted()));
      });

      it('neither cancels nor replaces an event that is due, even if the server has not fired it yet', async () => {
        const { subject } = await setUp();
        const { seen } = await subscribe(subject);
        const client = await t.client();
        await client.emitAsync(subject, 'due', { id: 'a', at: new Date(0) });
        expect(await client.cancel(subject, 'a')).toBe(false);
        await client.emitAsync(subject, 'old', { id: 'b', at: new Date(0) });
        await client.emitAsync(subject, 'new', { id: 'b', at: new Date(0) });
        await advanceUntil(() => expect(seen).toEqual(['due', 'old', 'new']));
      });

      it('keeps exactly one event when two clients replace the same id at once', async () => {
        const { operator, subject } = await setUp();
        const clients = await Promise.all(upTo(2).map(() => t.client({ ackTimeoutMs: 200 })));
        await clients[0]!.emitAsync(subject, 0, { id: 'same', delayMs: hourMs });
        await Promise.all(
          upTo(3).flatMap((round) =>
            clients.map((client) => client.emitAsync(subject, round, { id: 'same', delayMs: hourMs })),
          ),
        );
        expect((await operator.info('later')).state).toMatchObject({ messages: 1, last_seq: 7 });
      });

      it('does not report events that expired through ttlMs as lost, but does report those that a limit dropped', async () => {
        const { operator, subject } = await setUp();
        const client = await t.client();
        await client.emitAsync(subject, 0, { ttlMs: hourMs });
        const first = await subscribe(subject);
        await advanceUntil(() => expect(first.seen).toEqual([0]));
        await first.close();
        await operator.change(`STREAM.PURGE.${subject}`);
        const getLost = async () =>
          JSON.parse((await runCommand(t.broker, 'lag', '--json')).out).find((row) => row.subject === subject).lost;
        for (const id of [1, 2]) await client.emitAsync(subject, id, { ttlMs: 1_000 });
        await advanceUntil(async () => (await operator.info(subject)).state.messages === 0);
        expect(await getLost()).toBe(0);
        const second = await subscribe(subject);
        await client.emitAsync(subject, 3);
        await advanceUntil(() => expect(second.seen).toEqual([3]));
        await second.close();
        expect(second.log.filter(({ level }) => level === 'warn' || level === 'error')).toEqual([
          { level: 'warn', text: expect.stringMatching(/^up to 2 events .* had been removed .* had a TTL/) },
        ]);
        await operator.update(subject, { max_msgs: 1 });
        for (const id of [4, 5, 6]) await client.emitAsync(subject, id);
        expect(await getLost()).toBe(2);
      });

      describe.runIf(t.name === 'jetstream')('on a real server with restrictions', () => {
        const startServer = async (config) => {
          const folder = mkdtempSync(join(tmpdir(), 'nestjs-stan-nats-'));
          cleanUpAfterTest(() => rmSync(folder, { recursive: true, force: true }));
          writeFileSync(join(folder, 'nats.conf'), config);
          const { url } = await startRealServer({ kind: 'jetstream', args: ['-c', join(folder, 'nats.conf')] });
          return { url, clusterId: 'none', driver: jetstream() };
        };

        it('emits, replaces and cancels without access to consumers and stored events, and warns of each', async () => {
          const publish = ['NAMES', 'INFO.>', 'CREATE.>', 'UPDATE.>', 'PURGE.later'].map(
            (name) => `$JS.API.STREAM.${name}`,
          );
          const permissions = JSON.stringify({ publish: [...publish, '_later.>'], subscribe: ['_INBOX.>'] });
          const broker = await startServer(`authorization { users: [
            { user: admin, password: admin }, { user: shop, password: shop, permissions: ${permissions} } ] }`);
          const client = await startStanClient(broker, { connection: { user: 'shop', pass: 'shop' } });
          const warnings = collectWarnings(client);
          for (const id of ['a', 'b']) await client.emitAsync('orders', 1, { id, delayMs: hourMs });
          await client.emitAsync('orders', 2, { id: 'a', delayMs: 0 });
          expect(await client.cancel('orders', 'b')).toBe(true);
          const operator = await connectOperator(broker.url, { user: 'admin', pass: 'admin' });
          await eventually(async () => (await operator.info('orders')).state.messages === 1, patiently);
          expect(warnings).toEqual([
            expect.stringContaining('CONSUMER.CREATE'),
            expect.stringContaining('STREAM.MSG.GET'),
          ]);
          expect((await operator.info('later')).config.max_age).toBe(0);
        });

        it('gives "later" a max_bytes where the account requires one', async () => {
          const broker = await startServer(`no_auth_user: shop
            accounts { shop { jetstream { max_bytes_required: true }, users: [{ user: shop, password: shop }] } }`);
          broker.driver = jetstream({ stream: { maxBytes: 1_000_000 } });
          const seen: unknown[] = [];
          const controllers = [listenerFor('orders', durableQueue('orders'), (data) => void seen.push(data))];
          await startStanApp({ broker, controllers });
          await (await startStanClient(broker)).emitAsync('orders', 1, { delayMs: 0 });
          await eventually(() => expect(seen).toEqual([1]), patiently);
        });
      });
    });
  },
  { hasOwnStreams: true },
);
