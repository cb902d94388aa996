// @module-tag slow
import { Module } from '@nestjs/common';
import type { StanSubscriptionOptions } from 'nestjs-stan';
import { StanModule } from 'nestjs-stan';
import { StanAdmin } from 'nestjs-stan/admin';
import { jetstream } from 'nestjs-stan/jetstream';
import { StanTestHarness } from 'nestjs-stan/testing';
import { describe, expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import type { Handle } from '../../support/contract.js';
import { listenerFor } from '../../support/contract.js';
import { eventually, quietFor } from '../../support/wait.js';

const hourMs = 3_600_000;

async function startHooks(options: StanSubscriptionOptions, handle: Handle = () => undefined, virtualRates = false) {
  @Module({ imports: [StanModule.forRoot({ service: 'hooks' })], controllers: [listenerFor('due', options, handle)] })
  class HooksModule {}
  const harness = await StanTestHarness.start({ module: HooksModule, broker: 'jetstream', virtualRates });
  cleanUpAfterTest(() => harness.close());
  return { harness, module: HooksModule };
}

it.each([
  { backoffMs: [1_000] },
  { perKey: { key: String } },
  { rateLimit: { perSecond: 1 } },
  { singleActive: true, concurrency: 1 },
])('a harness on STAN rejects %j, and names its option broker', async (options) => {
  const stan = StanModule.forRoot({ service: 'hooks', driver: 'jetstream' });
  @Module({ imports: [stan], controllers: [listenerFor('due', options, () => undefined)] })
  class HooksModule {}
  await expect(StanTestHarness.start({ module: HooksModule })).rejects.toThrow("broker: 'jetstream'");
});

describe('advance()', () => {
  it.each([
    ['rateLimit', { rateLimit: { perSecond: 0.1 } }],
    ['perKey', { perKey: { key: String, perSecond: 0.1 } }],
  ])('stops for each run that perSecond of %s allows two instances', async (_name, options) => {
    const { harness, module } = await startHooks(options);
    await harness.addApp({ module });
    const startedAtMs = Date.now();
    for (let count = 0; count < 40; count += 1) await harness.emit('due', 'acme');

    await harness.advance('200s');
    // Real time counts too, and the first and the last slot are partial.
    const maxRuns = 22 + Math.ceil((Date.now() - startedAtMs) / 10_000);
    expect(harness.facts('handled', 'due').length).toBeGreaterThanOrEqual(19);
    expect(harness.facts('handled', 'due').length).toBeLessThanOrEqual(maxRuns);

    await harness.advance('1d');
    expect(harness.facts('handled', 'due')).toHaveLength(40);
    expect(harness.facts('redelivered', 'due')).toEqual([]);
  });

  it.each([
    ['rateLimit', { rateLimit: { perSecond: 0.1 } }],
    ['perKey', { perKey: { key: String, perSecond: 0.1 } }],
  ])('extends the ack wait of events that wait longer for perSecond of %s', async (_name, options) => {
    const { harness } = await startHooks({ ...options, ackWaitMs: 6_000 }, undefined, true);
    for (let count = 0; count < 3; count += 1) await harness.emit('due', 'acme');
    await harness.advance('1m');
    expect(harness.facts('handled', 'due')).toHaveLength(3);
    expect(harness.facts('redelivered', 'due')).toEqual([]);
  });

  it.each([
    ['rateLimit', { rateLimit: { perSecond: 10 } }, 1],
    ['perKey with a numeric key', { perKey: { key: (id) => id, perSecond: 10 } }, 1],
    ['rateLimit in two instances', { rateLimit: { perSecond: 10 } }, 2],
  ])('alone starts the runs of %s with virtualRates', async (_name, options, instances) => {
    const { harness, module } = await startHooks(options, undefined, true);
    if (instances === 2) await harness.addApp({ module });
    const countRuns = () => harness.facts('handled', 'due').length;
    for (let count = 0; count < 30; count += 1) await harness.emit('due', 42);
    await harness.handled('due');
    await quietFor(120);
    expect(countRuns()).toBe(1);
    await harness.advance(99);
    expect(countRuns()).toBe(1);
    await harness.advance(901);
    expect(countRuns()).toBe(11);
    await harness.advance('1m');
    expect(countRuns()).toBe(30);
  });

  it('moves the times of admin.retries, whose actions end a wait without an advance', async () => {
    const options = { backoffMs: [hourMs, hourMs, hourMs], retry: false, perKey: { key: String } } as const;
    const { harness } = await startHooks(options, () => Promise.reject(new Error('the partner is down')));
    const admin = new StanAdmin({ servers: harness.broker.url, driver: jetstream() });
    cleanUpAfterTest(() => admin.close());
    const untilListed = (failures: number) =>
      eventually(async () => (await admin.retries.list()).items.find((item) => item.failures === failures));
    await harness.emit('due', 'acme');
    await harness.failed('due');

    await harness.advance('61m');
    const { since, retryAt } = await untilListed(2);
    expect(Date.parse(retryAt) - Date.parse(since)).toBeGreaterThanOrEqual(2 * hourMs);

    expect(await admin.retries.retry({ service: 'hooks', key: 'acme' })).toMatchObject({ done: 1 });
    await untilListed(3);
    expect(await admin.retries.deadLetter({ service: 'hooks' })).toMatchObject({ done: 1 });
    await harness.emitted('hooks:dead');
    expect(harness.facts('failed', 'due')).toHaveLength(3);
  });
});
