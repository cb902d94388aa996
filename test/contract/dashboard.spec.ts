// @module-tag slow
import type { StanContext } from 'nestjs-stan';
import { NonRetriableException } from 'nestjs-stan';
import { StanDashboardModule } from 'nestjs-stan/dashboard';
import { expect, it } from 'vitest';
import { contract, listenerFor } from '../support/contract.js';
import { call, parseAuditLines, startDashboardCommand } from '../support/dashboard.js';
import { createDeadLetterBytes } from '../support/dead-letters.js';
import { fresh } from '../support/fresh.js';
import { startServiceApp } from '../support/service-app.js';
import { eventually } from '../support/wait.js';

contract(
  "the dashboard's API",
  (t) => {
    /** A service that hosts the dashboard, and dead-letters every event until it is fixed. */
    async function startBilling() {
      const [service, subject] = [fresh('billing'), fresh('order')];
      const state = { isFixed: false, failed: 0, handled: [] as unknown[] };
      const handle = (data: unknown, context: StanContext) => {
        if (state.isFixed) return state.handled.push([data, context.getHeader('authorization')]);
        state.failed += 1;
        throw new NonRetriableException(
          `no currency${'isQuoted' in (data as object) ? ` in ${JSON.stringify(data)}` : ''}`,
        );
      };
      const admin = t.broker.features.stanMonitoring ? { monitoring: t.broker.monitoringUrl } : {};
      const { app, client, log } = await startServiceApp(t.broker, {
        options: { service },
        controllers: [listenerFor(subject, {}, handle)],
        imports: [StanDashboardModule.forRoot({ auth: 'none', readOnly: false, user: () => 'ann', admin })],
      });
      const fail = async (data: object) => {
        const count = state.failed;
        await client.emitAsync(subject, data, { headers: { authorization: 'Bearer hunter2' } });
        await eventually(async () => (await t.broker.facts.storedCount(`${service}:dead`)) > count);
      };
      const audit = () => parseAuditLines(log.map(({ text }) => text));
      return { service, subject, state, fail, dashboard: { url: `${await app.getUrl()}/stan`, audit } };
    }

    it('redacts before searching or truncating, and replays the original', async () => {
      const { service, subject, state, fail, dashboard } = await startBilling();
      const order = { id: 'a', paymentToken: 'hunter2', note: 'x'.repeat(70_000) };
      await fail(order);
      const get = async (path: string) => (await call(dashboard, `api/${path}`)).body;

      const entry = await get(`dead-letters/entry?service=${service}&sequence=1`);
      expect(entry).toMatchObject({ headers: { authorization: '[redacted]' }, payload: { truncated: true } });
      expect(entry.payload.text).toMatch(/^\{"id":"a","paymentToken":"\[redacted\]"/);
      const found = await get(`events?subject=${subject}&id=a`);
      expect(found.items).toHaveLength(1);
      expect(JSON.stringify([entry, found])).not.toContain('hunter2');
      expect((await get(`dead-letters?service=${service}&q=xxx`)).items).toHaveLength(1);
      expect((await get(`dead-letters?service=${service}&q=hunter2`)).items).toEqual([]);
      expect((await get(`events?subject=${subject}&where=paymentToken=hunter2`)).items).toEqual([]);
      expect((await get(`search?subjects=${subject}+other&id=a`)).items).toMatchObject([
        { payload: found.items[0].payload },
      ]);
      expect((await get('search?where=paymentToken=hunter2')).items).toEqual([]);

      const rejected = await call(dashboard, 'api/schedules/run', { body: { service, subject: '/cb?token=hunter2' } });
      expect(rejected.body.message).toContain('/cb?token=[redacted]');

      state.isFixed = true;
      await call(dashboard, 'api/dead-letters/replay', { body: { service, sequences: [1] } });
      await eventually(() => expect(state.handled).toEqual([[order, 'Bearer hunter2']]));
    });

    it.each([
      ['hides a secret that an error quotes', [], 'swordfish'],
      ['with --no-payloads, hides error texts', ['--no-payloads'], 'currency'],
    ])('%s, in lists, groups, details and searches', async (_title, flags, hidden) => {
      const { service, subject, fail } = await startBilling();
      await fail({ id: 'a1', isQuoted: true, authorization: 'Bearer swordfish' });
      const dashboard = await startDashboardCommand(t.broker, flags);
      const paths = ['?', '/groups?', '/entry?sequence=1&'].map((path) => `dead-letters${path}service=${service}`);
      for (const path of [...paths, `events?subject=${subject}&sequence=1`]) {
        const { text } = await call(dashboard, `api/${path}`);
        expect(text).toContain(subject);
        expect(text).not.toContain(hidden);
      }
      expect((await call(dashboard, `api/dead-letters?service=${service}&q=${hidden}`)).body.items).toEqual([]);
    });

    it('with --no-payloads, neither shows nor searches payloads', async () => {
      const { service, subject, fail } = await startBilling();
      await fail({ id: 'a', name: 'Grace' });
      const dashboard = await startDashboardCommand(t.broker, ['--no-payloads']);
      for (const path of [`dead-letters/entry?service=${service}&sequence=1`, `events?subject=${subject}&sequence=1`]) {
        const { text } = await call(dashboard, `api/${path}`);
        expect(text).toContain('"encoding":"hidden"');
        expect(text).not.toContain('Grace');
      }
      expect((await call(dashboard, `api/dead-letters?service=${service}&q=Grace`)).body.items).toEqual([]);
      expect((await call(dashboard, `api/events?subject=${subject}&where=name=Grace`)).status).toBe(400);
    });

    it('replays a group only up to the given sequence, sends nothing twice, and records the user', async () => {
      const { service, state, fail, dashboard } = await startBilling();
      for (const id of [1, 2]) await fail({ id });
      const groups = async () => (await call(dashboard, `api/dead-letters/groups?service=${service}`)).body.items;
      const [{ id: group, lastSequence: upTo }] = await groups();
      await fail({ id: 3 });
      state.isFixed = true;
      const replay = async () =>
        (await call(dashboard, 'api/dead-letters/replay', { body: { service, group, upTo } })).body;

      expect([await replay(), await replay()]).toEqual([2, 0].map((done) => ({ done, remaining: 0 })));
      await eventually(() => expect(state.handled).toHaveLength(2));
      expect(await groups()).toMatchObject([{ id: group, open: 1 }]);
      const line = { action: 'dead-letters/replay', user: 'ann', service, group, upTo, remaining: 0 };
      expect(dashboard.audit()).toEqual([2, 0].map((done) => ({ ...line, done })));
      const entry = (sequence: number) =>
        call(dashboard, `api/dead-letters/entry?service=${service}&sequence=${sequence}`);
      expect((await entry(1)).body).toMatchObject({ state: 'replayed', done: { by: 'ann' } });
      expect((await entry(99)).status).toBe(404);
    });

    it('finishes a running replay when the command is stopped', async () => {
      const [queue, subject] = [fresh('dead'), fresh('order')];
      const client = await t.rawClient();
      // Alternating subjects make each entry a batch of its own, so that the replay lasts long enough.
      const subjects = [subject, fresh('refund')];
      for (const one of subjects) await client.publish(one, Buffer.from('{}'));
      for (let index = 0; index < 200; index += 1)
        await client.publish(queue, createDeadLetterBytes({ subject: subjects[index % 2] }));
      const sequences = await t.broker.facts.sequences(queue);
      const dashboard = await startDashboardCommand(t.broker, ['--allow-writes']);
      const body = { queue, sequences, target: 'subject' };
      const request = call(dashboard, 'api/dead-letters/replay', { body }).catch(() => undefined);
      await eventually(async () => (await t.broker.facts.storedCount(subject)) > 1);
      await Promise.all([dashboard.stop(), request]);
      const done = (await t.broker.facts.storedCount(queue)) - 200;
      expect(dashboard.audit()).toMatchObject([{ done, remaining: 200 - done }]);
    });

    it('gives all viewers the same snapshot', async () => {
      const { service, dashboard } = await startBilling();
      const responses = await Promise.all(Array.from({ length: 10 }, () => call(dashboard, 'api/overview')));
      responses.push(await call(dashboard, 'api/overview'));
      expect(new Set(responses.map(({ body }) => body.at)).size).toBe(1);
      expect(responses[0]!.body.subscriptions).toContainEqual(expect.objectContaining({ service, state: 'ok' }));
    });
  },
  { clock: 'real' },
);
