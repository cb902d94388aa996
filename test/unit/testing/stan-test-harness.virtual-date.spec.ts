import { Controller, Module } from '@nestjs/common';
import { Payload } from '@nestjs/microservices';
import { plainToInstance } from 'class-transformer';
import { IsDate } from 'class-validator';
import { ClientStan, ServerStan, StanEventPattern, StanModule, StanOutbox } from 'nestjs-stan';
import { MemoryEventStore, StanTestHarness } from 'nestjs-stan/testing';
import { describe, expect, it, onTestFinished, vi } from 'vitest';

const dayMs = 86_400_000;
const RealDate = Date;
const realNow = Date.now;
const daysAhead = (epochMs: number) => Math.round((epochMs - realNow()) / dayMs) + 0;

@Module({})
class EmptyModule {}

async function start(options = {}) {
  const harness = await StanTestHarness.start({ module: EmptyModule, virtualDate: true, ...options });
  onTestFinished(() => harness.close());
  return harness;
}

describe('a harness with virtualDate', () => {
  it('keeps the implicit conversion of a date, and restores Reflect.getMetadata() when it closes', async () => {
    class Booking {
      @IsDate() @Reflect.metadata('design:type', Date) startsAt!: Date;
    }
    const { getMetadata } = Reflect;
    const harness = await start();

    const { startsAt } = plainToInstance(Booking, { startsAt: '2040-05-01' }, { enableImplicitConversion: true });
    expect(startsAt).toEqual(new RealDate('2040-05-01'));
    await harness.close();
    expect(Reflect.getMetadata).toBe(getMetadata);
  });

  it.each(['client', 'outbox'])('runs a daily chain of dates once a day through the %s', async (via) => {
    const store = new MemoryEventStore();
    @Controller()
    class Reports {
      constructor(
        private readonly client: ClientStan,
        private readonly outbox: StanOutbox,
      ) {}

      plan(dueMs: number) {
        const options = { at: new Date(dueMs) };
        if (via === 'client') return this.client.emitAsync('report.due', { dueMs }, options);
        return store.transaction((tx) => this.outbox.add(tx, 'report.due', { dueMs }, options));
      }

      @StanEventPattern('report.due')
      async run(@Payload() { dueMs }: { dueMs: number }) {
        await this.plan(dueMs + dayMs);
      }
    }
    @Module({ imports: [StanModule.forRoot({ service: 'reports', store, outbox: true })], controllers: [Reports] })
    class AppModule {}
    const harness = await start({ module: AppModule, broker: 'jetstream' });

    await harness.get(Reports).plan(Date.now() + 3_600_000);
    await harness.advance('5d');

    const days = harness.facts('handled', 'report.due').map(({ virtualMs }) => Math.floor(virtualMs / dayMs));
    expect(days).toEqual([0, 1, 2, 3, 4]);
  });

  it('moves Date and Temporal.Now until it is closed', async () => {
    const { Now } = Temporal;
    const read = () =>
      [
        Date.now(),
        new Date().getTime(),
        new (class extends Date {})().getTime(),
        Date.parse(Date()),
        Now.instant().epochMilliseconds,
        Now.zonedDateTimeISO().epochMilliseconds,
        Now.plainDateTimeISO('UTC').toZonedDateTime('UTC').epochMilliseconds,
      ].map(daysAhead);
    const harness = await start();
    await harness.advance('3d');

    expect(new Set(read())).toEqual(new Set([3]));
    expect(new Date(5)).toEqual(new RealDate(5));
    expect(new RealDate()).toBeInstanceOf(Date);
    await harness.close();
    expect(new Set(read())).toEqual(new Set([0]));
    expect([Date, Date.now]).toEqual([RealDate, realNow]);
  });

  it('starts the app with the real Date class, and moves a Date.now that the app has kept', async () => {
    @Module({ providers: [{ provide: 'kept', useFactory: () => ({ type: Date, now: Date.now }) }] })
    class AppModule {}
    const harness = await start({ module: AppModule });
    await harness.advance('2d');

    const { type, now } = harness.get<{ type: unknown; now: () => number }>('kept');
    expect(type).toBe(RealDate);
    expect(daysAhead(now())).toBe(2);
  });

  it('keeps a timed pause in real time', async () => {
    @Controller()
    class Reports {
      @StanEventPattern('report.due')
      run() {}
    }
    @Module({ imports: [StanModule.forRoot({ service: 'reports' })], controllers: [Reports] })
    class AppModule {}
    const harness = await start({ module: AppModule });
    const server = harness.get(ServerStan);

    await server.pause({ subject: 'report.due', forMs: 3_600_000 });
    await harness.advance('2h');

    expect(server.problems()).toEqual([expect.stringContaining('paused')]);
  });

  it('rejects a second harness with the option, and keeps its own date', async () => {
    const harness = await start();
    await expect(start()).rejects.toMatchObject({ code: 'STAN_INVALID_OPTION', option: 'virtualDate' });
    await harness.advance('1d');
    expect(daysAhead(Date.now())).toBe(1);
  });

  it('restores Date if the app fails to start', async () => {
    await expect(start({ module: undefined, app: () => Promise.reject(new Error('broken')) })).rejects.toThrow(
      'broken',
    );
    expect(Date.now).toBe(realNow);
    await start();
  });

  it.each([{ virtualDate: 'true' }, { broker: { clock: 'real' } }])('rejects %j', async (options) => {
    await expect(start(options)).rejects.toMatchObject({ code: 'STAN_INVALID_OPTION', option: 'virtualDate' });
  });

  it('adds to the date of fake timers that were installed before', async () => {
    vi.useFakeTimers({ toFake: ['Date'], now: new Date('2030-01-01') });
    onTestFinished(() => void vi.useRealTimers());
    const harness = await start();
    await harness.advance('1d');
    expect(new Date().toISOString()).toBe('2030-01-02T00:00:00.000Z');
  });

  it('rejects advance() if fake timers were installed afterwards', async () => {
    onTestFinished(() => {
      vi.useRealTimers();
      globalThis.Date = RealDate;
    });
    const harness = await start();
    await harness.advance('1d');
    vi.useFakeTimers({ toFake: ['Date'] });

    await expect(harness.advance('1d')).rejects.toThrow('install fake timers before start()');
    await harness.close();
    vi.useRealTimers();
    expect(daysAhead(new Date().getTime())).toBe(0);
  });
});
