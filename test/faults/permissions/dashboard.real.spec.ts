import { Controller } from '@nestjs/common';
import { once } from 'node:events';
import { NonRetriableException, StanCron } from 'nestjs-stan';
import { expect, it } from 'vitest';
import { routes } from '../../../lib/dashboard/server/routes.js';
import { listenerFor } from '../../support/contract.js';
import { call, startDashboardCommand } from '../../support/dashboard.js';
import { eventually } from '../../support/wait.js';
import { readTable, startSystem } from './fixture.js';

@Controller()
class Jobs {
  @StanCron('order.export', '0 0 1 1 *')
  export(): void {}
}

it('on JetStream, every route of the dashboard works with the permissions for commands', async () => {
  const commands = readTable('Permissions for commands');
  const shop = [...readTable('Permissions of every service'), ...readTable('Permissions for features')];
  const system = await startSystem('jetstream', { shop, reader: commands.slice(0, 2), operator: commands });
  let failures = 0;
  const hanging: number[] = [];
  const service = await system.startService([
    Jobs,
    listenerFor('order.placed', {}, () => Promise.reject(new NonRetriableException('too heavy'))),
    listenerFor('order.shipped', { backoffMs: [3_600_000, 3_600_000], retry: false }, () => {
      failures += 1;
      throw new Error('the partner is down');
    }),
    listenerFor('order.paid', { concurrency: 2 }, async (_data, context) => {
      hanging.push(context.getSequence());
      await once(context.signal, 'abort');
      context.signal.throwIfAborted();
    }),
  ]);
  let deadLetters = 0;
  service.server.on('deadLettered', () => (deadLetters += 1));
  for (const subject of ['order.placed', 'order.placed', 'order.placed', 'order.shipped', 'order.paid', 'order.paid'])
    await service.client.emitAsync(subject, { id: 'a' });
  await service.client.emitAsync('order.placed', {}, { delayMs: 3_600_000 });
  const waitForRetry = (count: number) =>
    eventually(
      async () => failures === count && (await system.run('reader', 'retries list')).includes('order.shipped'),
    );
  await waitForRetry(1);
  await eventually(() => expect([deadLetters, hanging.length]).toEqual([3, 2]));

  const start = (user: string, flags: string[]) =>
    startDashboardCommand({ monitoringUrl: '', ...system.cli(user) }, flags);
  const [reader, operator] = await Promise.all([start('reader', []), start('operator', ['--allow-writes'])]);
  const called = new Set<string>();
  const request = async (path: string, body?: object) => {
    called.add(`api/${path.split('?')[0]}`);
    const response = await call(
      body ? operator : reader,
      `api/${path}`,
      body && { body: { service: 'shop', ...body } },
    );
    expect(response.status, `${path}: ${response.text}`).toBe(200);
    if (body) expect(response.body.done, `${path}: ${response.text}`).toBe(1);
    return response.body;
  };
  expect((await request('overview')).unavailable).toEqual([]);
  for (const path of ['info', 'throughput', 'outbox', 'parked', 'running']) await request(path);
  for (const path of ['dead-letters', 'dead-letters/groups', 'retries', 'retries/groups', 'schedules', 'delayed'])
    expect((await request(`${path}${path === 'delayed' ? '' : '?service=shop'}`)).items, path).not.toEqual([]);
  expect((await request('events?subject=order.placed&where=id=a')).items).toHaveLength(3);
  await request('redeliveries');
  await request('search?id=none');
  await request('dead-letters/entry?service=shop&sequence=1');

  await request('dead-letters/replay', { sequences: [1], target: 'handler' });
  await request('dead-letters/replay', { sequences: [2], target: 'subject' });
  await request('dead-letters/outcome?service=shop&last=2');
  await request('dead-letters/drop', { sequences: [3] });
  await request('dead-letters/add', { subject: 'order.paid', sequences: [hanging[0]] });
  await request('running/cancel', { subject: 'order.paid', sequence: hanging[1] });
  await request('pause', { subject: 'order.placed' });
  await request('resume', { subject: 'order.placed' });
  await request('schedules/run', { subject: 'order.export' });
  await request('retries/retry', { subject: 'order.shipped' });
  await waitForRetry(2);
  await request('retries/dead-letter', { subject: 'order.shipped' });
  await eventually(() => expect(deadLetters).toBe(8));
  await service.close();
  await request('forget', { subject: 'order.placed' });

  // These actions change only the service's database.
  const others = [
    'api/schedules/cancel',
    'api/outbox/retry',
    'api/outbox/discard',
    'api/parked/retry',
    'api/parked/skip',
  ];
  expect([...routes.keys()].filter((route) => route.startsWith('api/') && !called.has(route))).toEqual(others);
  expect(system.listViolations()).toEqual([]);
});
