// @module-tag slow
import { RetryLaterException } from 'nestjs-stan';
import type { StanSubscriptionOptions } from 'nestjs-stan';
import { StanAdmin } from 'nestjs-stan/admin';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { contract, listenerFor } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { startServiceApp } from '../../support/service-app.js';
import { eventually } from '../../support/wait.js';

const patiently = { timeoutMs: 30_000 };

contract(
  'a throttle of an hour',
  (t) => {
    /** For each customer, the first event throttles and the second waits. */
    async function throttle(customers: string[], options: StanSubscriptionOptions) {
      const [service, subject] = [fresh('sms'), fresh('due')];
      const [refused, sent]: string[][] = [[], []];
      const send = (customer: string) => {
        if (refused.includes(customer)) return void sent.push(customer);
        refused.push(customer);
        throw new RetryLaterException(3_600_000, 'too many requests', { throttle: true, countsAsAttempt: false });
      };
      const { client } = await startServiceApp(t.broker, {
        options: { service },
        controllers: [listenerFor(subject, options, send)],
      });
      for (const customer of customers) await client.emitAsync(subject, customer);
      await eventually(() => refused.length === customers.length, patiently);
      for (const customer of customers) await client.emitAsync(subject, customer);
      const { url: servers, clusterId, driver, monitoringUrl: monitoring } = t.broker;
      const admin = new StanAdmin({ servers, clusterId, driver, monitoring });
      cleanUpAfterTest(() => admin.close());
      const findRules = async () =>
        (await admin.overview()).findings.filter((one) => one.service === service).map(({ rule }) => rule);
      return { service, subject, admin, sent, findRules };
    }

    it('is among the findings, and ends with resume', async () => {
      const { service, subject, admin, sent, findRules } = await throttle(['a'], {});
      await eventually(async () => expect(await findRules()).toContain('throttled'), patiently);
      expect(sent).toEqual([]);
      await admin.resume({ service, subject });
      await eventually(() => sent.length === 1, patiently);
    });

    t.only('nack', 'ends for the key of a retried event only', async () => {
      const { service, admin, sent } = await throttle(['a', 'b'], { perKey: { key: String } });
      await eventually(async () => (await admin.retries.list({ service })).items.length === 2, patiently);
      const [{ sequence }] = (await admin.retries.list({ service, key: 'b' })).items;
      await admin.retries.retry({ service, sequences: [sequence] });
      await eventually(() => expect(sent).toEqual(['b', 'b']), patiently);
    });

    t.only('nack', 'ends with a retry of all events if the handler has no retry records', async () => {
      const { service, admin, sent } = await throttle(['a'], {});
      await admin.retries.retry({ service });
      await eventually(() => sent.length === 1, patiently);
    });
  },
  { clock: 'real' },
);
