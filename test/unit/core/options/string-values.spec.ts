import { ServerStan } from 'nestjs-stan';
import { StanAdmin } from 'nestjs-stan/admin';
import { fromPrisma } from 'nestjs-stan/postgres';
import { describe, expect, it } from 'vitest';
import { CronSchedule } from '../../../../lib/core/cron/cron-schedule.js';
import { StanBatchOptions } from '../../../../lib/core/options/batch.js';
import { overrideSchedule } from '../../../../lib/core/options/cron.js';
import { parseSetting } from '../../../../lib/core/options/parse-settings.js';
import { readKnownOptions } from '../../../../lib/core/options/read-options.js';
import { resolveServerOptions } from '../../../../lib/core/options/resolve-server.js';
import { resolveSubscriptionOptions } from '../../../../lib/core/options/resolve-subscription.js';
import { getRules } from '../../../../lib/core/options/rules.js';
import { clientOptionGroups, serverOptionGroups } from '../../../../lib/core/options/server-and-client.js';
import { parseOutboxTiming, parseTiming } from '../../../../lib/core/publishing/publish-timing.js';
import { readSettings } from '../../../../lib/dashboard/dashboard-options.js';
import { JetStreamOptions, JetStreamStreamOptions } from '../../../../lib/drivers/jetstream/jetstream-options.js';
import { stanOptionNames } from '../../../../lib/drivers/stan/stan-option-names.js';
import { checkHandlerOptions } from '../../../../lib/nest/diagnostics/handler-options.js';

const address = { clusterId: 'shop', clientId: 'orders-0' };
const queue = { queueGroup: 'orders', durableName: 'orders' };

describe('a number or boolean in a string', () => {
  it('is read by every option of a service that takes no string', () => {
    const withNested = (group) => [
      group,
      ...getRules(group).flatMap((rule) => (rule.group ? withNested(rule.group) : [])),
    ];
    const groups = [
      ...serverOptionGroups,
      ...clientOptionGroups,
      JetStreamOptions,
      JetStreamStreamOptions,
      StanBatchOptions,
    ];
    const required = {
      clientId: 'a',
      key: String,
      stream: 'a',
      version: Number,
      id: 'header',
      subject: 'a',
      perSecond: 1,
    };
    const read = new Set<string>();
    for (const group of groups.flatMap(withNested)) {
      const rules = getRules(group);
      const base = Object.fromEntries(
        rules.filter((rule) => rule.isRequired).map(({ option }) => [option, required[option]]),
      );
      for (const { option, accepts } of rules)
        for (const value of [true, false, 0.5, 3, 60_000].filter((one) => accepts(one) && !accepts(String(one)))) {
          expect(readKnownOptions(group, { ...base, [option]: String(value) })).toHaveProperty(option, value);
          if (typeof value === 'number') expect(parseSetting('0', accepts), option).not.toBe(false);
          read.add(option);
        }
    }
    expect([...read]).toEqual(expect.arrayContaining(['publishOnly', 'ackWaitMs', 'jitter', 'perSecond', 'replicas']));
  });

  it.each([
    [{ concurrency: ' 5\r' }, { concurrency: 5 }],
    [{ ackWaitMs: '"60_000"' }, { ackWaitMs: 60_000 }],
    [{ sparesOutages: 'TRUE' }, { sparesOutages: true }],
    [{ sparesOutages: '1' }, { sparesOutages: true }],
    [{ sparesOutages: 'n' }, { sparesOutages: undefined }],
    [{ maxDeliveries: 'no' }, { maxDeliveries: undefined }],
    [{ retry: '0' }, { retry: undefined }],
    [{ retry: 'Off' }, { retry: undefined }],
    [{ backoffMs: '1000, 60000' }, { backoffMs: [1_000, 60_000] }],
    [{ backoffMs: '1000' }, { backoffMs: [1_000] }],
    [{ backoffMs: ['1000', 2_000] }, { backoffMs: [1_000, 2_000] }],
    [{ startAt: { sequence: '7' } }, { startAt: { sequence: 7 } }],
    [{ durableName: '42' }, { durableName: '42' }],
  ])('%j becomes %j', (given, resolved) => {
    expect(resolveSubscriptionOptions(given as object, queue)).toMatchObject(resolved);
  });

  it.each([
    ['concurrency', ''],
    ['concurrency', '1,000'],
    ['concurrency', '0x10'],
    ['maxDeliveries', '0'],
    ['sparesOutages', '2'],
    ['sparesOutages', 'maybe'],
    ['retry', 'true'],
  ])('is rejected for %s: %j, and shown as it was typed', (option, text) => {
    expect(() => resolveSubscriptionOptions({ [option]: text }, queue)).toThrow(`got "${text}"`);
  });

  it('is not read from an empty string', () => {
    expect(parseSetting('', (value) => value === 0 || value === false || Array.isArray(value))).toBe('');
  });

  it('is read in the options of a publish, the dashboard, StanAdmin and fromPrisma()', async () => {
    const timing = { delayMs: '60000', ttlMs: '5000' } as object;
    for (const { atMs, ttlMs } of [parseTiming(timing, false), parseOutboxTiming(timing, false)])
      expect([Math.round((atMs - Date.now()) / 60_000), ttlMs]).toEqual([1, 5_000]);
    expect(readSettings({ readOnly: 'false', payloads: 'false' }, true)).toEqual({ readOnly: false, payloads: false });
    await new StanAdmin({ timeoutMs: '500', limits: { timeMs: '500' } } as object).close();
    const $transaction = (_work, limits) => Promise.reject(new Error(JSON.stringify(limits)));
    const prisma = fromPrisma({ $transaction }, { timeout: '9000' } as object);
    await expect(prisma.transaction(async () => undefined)).rejects.toThrow('"timeout":9000');
  });

  it('stays the name of a queue group, with a warning that shows the conversion', () => {
    const warnings: string[] = [];
    const options = resolveSubscriptionOptions({ queueGroup: 'false' }, queue);
    checkHandlerOptions({ name: 'Cache.clear', subject: 'a', options } as never, (text) => warnings.push(text));
    expect(warnings).toEqual([expect.stringMatching(/"false" as its queueGroup.*=== 'false' \? false/)]);
  });
});

describe('the option schedules', () => {
  const declared = { expression: '0 2 * * *', timeZone: 'Europe/Berlin', noOverlap: false, isOff: false };
  const override = (schedules: unknown) =>
    overrideSchedule(
      declared,
      'rates',
      resolveServerOptions({ ...address, schedules } as never, stanOptionNames).schedules,
    );

  it.each([
    [{ rates: 'false' }],
    [{ rates: 'OFF ' }],
    [{ rates: { expression: 'False' } }],
    ['false'],
    ['0'],
    [{ rates: 'no' }],
  ])('switches a job off with %j', (schedules) => expect(override(schedules)).toEqual({ ...declared, isOff: true }));

  it.each([[{ rates: '' }], [{ rates: 'true' }], [{ rates: { expression: '', timeZone: ' ' } }], [''], ['on']])(
    'keeps the decorator with %j',
    (schedules) => expect(override(schedules)).toMatchObject(declared),
  );

  it('strips the quotes that Docker leaves around an expression', () => {
    expect(override({ rates: '"0 3 * * *"' }).expression).toBe('0 3 * * *');
  });

  it.each([
    ['nightly', 'option "schedules.rates" of ServerStan'],
    [{ expression: '61 * * * *' }, 'option "schedules.rates.expression" of ServerStan'],
    [{ timeZone: 'Berlin' }, 'option "schedules.rates.timeZone" of ServerStan'],
  ])('is named in the error for %j', async (rates, message) => {
    await expect(CronSchedule.parse(override({ rates }), 'Rates.refresh')).rejects.toThrow(message);
  });

  it('is not blamed for a field of the decorator', async () => {
    const schedule = overrideSchedule({ ...declared, timeZone: 'Berlin' }, 'rates', { rates: '0 3 * * *' });
    await expect(CronSchedule.parse(schedule, 'Rates.refresh')).rejects.toThrow('option "timeZone" of Rates.refresh');
  });
});

it('a driver name outside forRoot() is rejected with the call to use instead', () => {
  expect(() => new ServerStan({ ...address, driver: 'jetstream' as never })).toThrow(
    /jetstream\(\).*only StanModule.forRoot/,
  );
});
