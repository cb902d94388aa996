import { Module } from '@nestjs/common';
import { ServerStan, StanModule, StanParked } from 'nestjs-stan';
import { MemoryEventStore, StanTestHarness } from 'nestjs-stan/testing';
import { expect, it, vi } from 'vitest';
import { cleanUpAfterTest } from '../../../support/cleanup.js';
import { listenerFor } from '../../../support/contract.js';
import { ticketVersions } from '../../../support/versioned-service.js';
import { eventually } from '../../../support/wait.js';

const version = { ...ticketVersions, waitMs: 0, gapWarnMs: 3_600_000 };

async function deploy(store: MemoryEventStore, options: object, service = 'orders') {
  const controllers = [listenerFor('updated', options, () => undefined)];
  @Module({ imports: [StanModule.forRoot({ service, store })], controllers })
  class AppModule {}
  const harness = await StanTestHarness.start({ module: AppModule, timeoutMs: 20_000 });
  cleanUpAfterTest(() => harness.close());
  return { harness, problems: () => harness.get(ServerStan).problems() };
}

async function parkEvent(store: MemoryEventStore) {
  const deployed = await deploy(store, { version });
  await deployed.harness.emit('updated', { id: 'a', version: 1 });
  await eventually(async () => (await store.parkedByStream(['orders'])).length > 0);
  return deployed;
}

it.each([
  ['no version', {}],
  ['another version.stream', { version: { ...version, stream: 'order' } }],
])('a handler with %s reports the parked events of its group until they are gone', async (_name, options) => {
  const store = new MemoryEventStore();
  await parkEvent(store);
  const { harness, problems } = await deploy(store, options);
  await eventually(() => expect(problems()).toEqual([expect.stringContaining('1 parked event of "ticket"')]));
  await new StanParked(store, 'orders').skip('ticket', 'a', 1);
  await harness.advance('6s');
  await eventually(() => expect(problems()).toEqual([]));
});

it('an event that is parked later is reported only by an instance of its group that lacks its handler', async () => {
  const store = new MemoryEventStore();
  const instances = [await deploy(store, {}), await deploy(store, {}, 'search'), await parkEvent(store)];
  for (const { harness } of instances) await harness.advance('61s');
  await eventually(() => expect(instances.map(({ problems }) => problems().length)).toEqual([1, 0, 0]));
});

it('a service without parked events checks for them less and less often', async () => {
  const store = new MemoryEventStore();
  const checks = vi.spyOn(store, 'parkedByStream');
  const { harness } = await deploy(store, {});
  await harness.advance('30m');
  checks.mockClear();
  for (let step = 0; step < 5; step += 1) await harness.advance('2m');
  expect(checks.mock.calls.length).toBeLessThanOrEqual(1);
});
