// @module-tag slow
import { Controller, Module } from '@nestjs/common';
import { Payload } from '@nestjs/microservices';
import type { StanCronEvent } from 'nestjs-stan';
import { ClientStan, ServerStan, StanCron, StanModule, StanOutbox } from 'nestjs-stan';
import { MemoryEventStore, StanTestHarness } from 'nestjs-stan/testing';
import type { StanTestHarnessOptions } from 'nestjs-stan/testing';
import { describe, expect, it } from 'vitest';
import { BillingModule } from '../../../examples/billing/billing.module.js';
import { payments } from '../../../examples/billing/payments.js';
import { Renewals } from '../../../examples/billing/renewals.js';
import { Accounts, PaymentProvider } from '../../../examples/billing/stand-ins.js';
import { Statements } from '../../../examples/billing/statements.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { latch, quietFor } from '../../support/wait.js';

const hourMs = 3_600_000;
const dayMs = 24 * hourMs;

describe.each([
  ['STAN', {}],
  ['JetStream', { broker: 'jetstream' }],
] as const)('schedules in a harness on %s', (_name, options) => {
  async function startJob(expression: string, more: Partial<StanTestHarnessOptions> = {}) {
    const runs: string[] = [];
    @Controller()
    class Jobs {
      @StanCron('jobs', expression)
      run(@Payload() { dueAt }: StanCronEvent): void {
        runs.push(dueAt);
      }
    }
    @Module({ imports: [StanModule.forRoot({ service: 'jobs', store: new MemoryEventStore() })], controllers: [Jobs] })
    class JobsModule {}
    const harness = await StanTestHarness.start({ module: JobsModule, ...options, ...more });
    cleanUpAfterTest(() => harness.close());
    return { harness, runs, JobsModule };
  }

  it('fire at each due time of advance(), also more than 24 days ahead', async () => {
    const { harness, runs } = await startJob('0 0 1 * *');
    await harness.advance('366d');
    expect(runs.length).toBeGreaterThanOrEqual(12);
    expect(new Set(runs.slice(0, 12).map((dueAt) => dueAt.slice(5, 10))).size).toBe(12);
  });

  it('are switched off by the string "false" in the option schedules', async () => {
    const { harness, runs } = await startJob('* * * * * *', { server: { schedules: { jobs: 'false' } } });
    await harness.advance('3s');
    expect(runs).toEqual([]);
  });

  it('do not fire in real time', async () => {
    const { harness, runs } = await startJob('* * * * * *');
    await quietFor(1_100);
    expect(runs).toEqual([]);
    await harness.advance('3s');
    expect(runs).toHaveLength(3);
  });

  it('do not stop the clock while they are paused, and fire again after a resume', async () => {
    const { harness, runs } = await startJob('* * * * * *');
    await harness.get(ServerStan).pause({ subject: 'jobs' });
    await harness.advance('30d');
    await harness.get(ServerStan).resume({ subject: 'jobs' });
    await harness.advance('3s');
    expect(runs).toHaveLength(4);
  });

  it('are all switched off by schedules: false, need no store then, and still handle emit()', async () => {
    const { harness, runs, JobsModule } = await startJob('* * * * * *', {
      schedules: false,
      server: { store: undefined },
    });
    await harness.addApp({ module: JobsModule });
    await harness.advance('30d');
    await harness.emit('jobs', { dueAt: 'now' });
    await harness.handled('jobs');
    expect(runs).toEqual(['now']);
  });

  it('name advance() when a test waits for a run in vain', async () => {
    const { harness } = await startJob('0 2 * * *');
    await expect(harness.handled('jobs', undefined, { timeoutMs: 1 })).rejects.toThrow('follow only advance()');
  });

  it('catch up on the latest due time after a pause', async () => {
    const { harness, runs } = await startJob('0 * * * *');
    await harness.get(ServerStan).pause({ subject: 'jobs' });
    await harness.advance('5h');
    expect(runs).toEqual([]);
    await harness.get(ServerStan).resume({ subject: 'jobs' });
    await harness.settle();
    await harness.handled('jobs');
    expect(runs).toEqual([new Date(Math.floor(harness.broker.clock.nowMs() / hourMs) * hourMs).toISOString()]);
  });
});

describe('a schedule with noOverlap in a harness', () => {
  it('starts on STAN if a handler has an inbox', async () => {
    @Controller()
    class Jobs {
      @StanCron('jobs', '* * * * * *', { noOverlap: true, inbox: { id: 'header' } })
      run(): void {}
    }
    @Module({ imports: [StanModule.forRoot({ service: 'jobs', store: new MemoryEventStore() })], controllers: [Jobs] })
    class JobsModule {}
    const harness = await StanTestHarness.start({ module: JobsModule });
    cleanUpAfterTest(() => harness.close());
    await harness.advance('1s');
    await harness.handled('jobs');
  });

  it('skips the due times of a blocked run, and no others', async () => {
    const released = latch();
    let runCount = 0;
    @Controller()
    class Jobs {
      @StanCron('jobs', '* * * * * *', { noOverlap: true })
      async run(): Promise<void> {
        runCount += 1;
        if (runCount === 3) await released.promise;
      }
    }
    @Module({ imports: [StanModule.forRoot({ service: 'jobs' })], controllers: [Jobs] })
    class JobsModule {}
    const harness = await StanTestHarness.start({ module: JobsModule, broker: 'jetstream' });
    cleanUpAfterTest(() => harness.close());
    await harness.advance('6s');
    expect(runCount).toBe(3);
    released.open();
    await harness.acked('jobs', undefined, { times: 3 });
    await harness.advance('2s');
    expect(runCount).toBe(5);
  });
});

describe('a schedule that cannot work in a harness on STAN', () => {
  it.each([
    [{}, "server: { store: new MemoryEventStore() }, broker: 'jetstream', or schedules: false"],
    [{ noOverlap: true }, "broker: 'jetstream', or schedules: false"],
  ])('with the options %j, fails the start with the options of the harness', async (options, remedy) => {
    @Controller()
    class Jobs {
      @StanCron('jobs', '0 2 * * *', options)
      run(): void {}
    }
    @Module({ imports: [StanModule.forRoot({ service: 'jobs' })], controllers: [Jobs] })
    class JobsModule {}
    await expect(StanTestHarness.start({ module: JobsModule })).rejects.toThrow(`pass the test harness ${remedy}`);
  });
});

describe('the billing example', () => {
  it('tells a declined card from a customer without an overdue invoice', async () => {
    const accounts = new Accounts(new Map());
    accounts.markOverdue({ id: 'ada-1', customer: 'ada' });
    const provider = new PaymentProvider({ ada: 1 });
    const rateLimiters = { provider: { consume: () => Promise.resolve() } };
    const module = BillingModule.register({ accounts, provider, rateLimiters, store: new MemoryEventStore() });
    const harness = await StanTestHarness.start({ broker: 'jetstream', module });
    cleanUpAfterTest(() => harness.close());
    const pay = () =>
      harness
        .get(ClientStan)
        .sendAsync('overdue.pay', { customer: 'ada' })
        .catch((error: unknown) => (payments.isError(error, 'overdue.pay') ? error.code : error));

    expect([await pay(), await pay(), await pay()]).toEqual(['DECLINED', { invoiceId: 'ada-1' }, 'NOT_FOUND']);
  });

  it('bills a year of instalments from the 31st, and stops for an account that never pays', async () => {
    const [accounts, provider] = [new Accounts(new Map()), new PaymentProvider({ dan: Infinity })];
    const rateLimiters = { provider: { consume: () => Promise.resolve() } };
    const store = new MemoryEventStore();
    const module = BillingModule.register({ accounts, provider, rateLimiters, store });
    const harness = await StanTestHarness.start({ broker: 'jetstream', module, schedules: false, virtualDate: true });
    cleanUpAfterTest(() => harness.close());
    const start = Temporal.ZonedDateTime.from('2080-01-31T09:00[Europe/Berlin]');
    const subscribe = (customer: string) =>
      store.transaction((tx) => harness.get(Renewals).subscribe(tx, customer, start));
    await subscribe('dan');

    // The form is saved again in June, and after the last instalment.
    for (const date of ['2080-06-15', '2081-01-15', '2082-01-01']) {
      await subscribe('ivy');
      await harness.advance(Date.parse(date) - Date.now());
    }

    const winter = (...days: string[]) => days.map((day) => `ivy-2080-${day}T08:00:00.000Z`);
    const summer = (...days: string[]) => days.map((day) => `ivy-2080-${day}T07:00:00.000Z`);
    expect(accounts.paid.map(({ id }) => id)).toEqual([
      ...winter('01-31', '02-29'),
      ...summer('03-31', '04-30', '05-31', '06-30', '07-31', '08-31', '09-30'),
      ...winter('10-31', '11-30', '12-31'),
    ]);
    expect(accounts.suspended).toEqual(['dan']);
    expect(await harness.get(StanOutbox).listSchedules('renewal.due')).toEqual({ items: [] });
  });

  it('bills a month on two instances, retries after an hour and a day, and suspends an account that never pays', async () => {
    const customers = Array.from({ length: 28 }, (_, index) => `customer-${index}`);
    const accounts = new Accounts(new Map(customers.map((name, day) => [name, new Date(Date.now() + day * dayMs)])));
    const failures = { 'customer-3': 1, 'customer-7': 2, 'customer-11': Infinity };
    const provider = new PaymentProvider(failures, () => harness.broker.clock.nowMs());
    // The harness skips limiters.
    const rateLimiters = { provider: { consume: () => Promise.reject(new Error('not skipped')) } };
    const shared = { accounts, provider, rateLimiters, store: new MemoryEventStore() };
    const harness: StanTestHarness = await StanTestHarness.start({
      broker: 'jetstream',
      module: BillingModule.register(shared),
    });
    cleanUpAfterTest(() => harness.close());
    await harness.addApp({ module: BillingModule.register(shared) });
    for (const customer of ['customer-0', 'customer-11'])
      await shared.store.transaction((tx) => harness.get(Statements).choose(tx, customer, '0 9 * * MON', 'UTC'));

    await harness.advance('30d');

    // Four or five Mondays, and at most two before the suspension.
    const countStatements = (customer: string) =>
      harness.facts('emitted', 'statement.created').filter(({ data }) => data.customer === customer).length;
    expect(countStatements('customer-0')).toBeOneOf([4, 5]);
    expect(countStatements('customer-11')).toBeOneOf([1, 2]);

    // A month with a clock change has an hour more or less.
    const nights = harness.facts<StanCronEvent>('emitted', 'billing.nightly').map(({ data }) => Date.parse(data.dueAt));
    expect(nights.length).toBeGreaterThanOrEqual(29);
    expect(new Set(nights.slice(1).map((ms, index) => Math.round((ms - nights[index]!) / dayMs)))).toEqual(
      new Set([1]),
    );
    expect(accounts.paid.map(({ customer }) => customer).sort()).toEqual(
      customers.filter((name) => name !== 'customer-11').sort(),
    );
    const getRequestHours = (customer: string) => {
      const times = provider.requests.filter(({ invoice }) => invoice.customer === customer).map(({ atMs }) => atMs);
      return times.map((ms) => Math.round((ms - times[0]!) / hourMs));
    };
    expect(['customer-0', ...Object.keys(failures)].map(getRequestHours)).toEqual([
      [0],
      [0, 1],
      [0, 1, 25],
      [0, 1, 25],
    ]);
    expect(harness.facts('emitted', 'account.suspended').map(({ data }) => data)).toEqual([
      { customer: 'customer-11' },
    ]);
    expect(harness.facts('emitted', 'billing:dead')).toEqual([]);
  });
});
