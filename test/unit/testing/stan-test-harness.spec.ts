// @module-tag slow
import { Controller, Inject, Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Payload } from '@nestjs/microservices';
import { Test } from '@nestjs/testing';
import {
  ClientStan,
  NonRetriableException,
  RetryLaterException,
  StanEventPattern,
  StanModule,
  durableQueue,
} from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { FactMissingError, MemoryEventStore, StanTestHarness } from 'nestjs-stan/testing';
import type { StanTestHarnessOptions } from 'nestjs-stan/testing';
import { describe, expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { latch } from '../../support/wait.js';

interface Ticket {
  readonly id: string;
  readonly fails?: number;
}

@Injectable()
class Tickets {
  readonly seen: Ticket[] = [];

  take(ticket: Ticket): void {
    this.seen.push(ticket);
    const tries = this.seen.filter(({ id }) => id === ticket.id).length;
    if (tries <= (ticket.fails ?? 0)) throw new Error(`ticket ${ticket.id} is not to be had`);
  }
}

@Controller()
class TicketsListener {
  constructor(@Inject(Tickets) private readonly tickets: Tickets) {}

  @StanEventPattern('ticket:created')
  created(@Payload() ticket: Ticket): void {
    this.tickets.take(ticket);
  }
}

@Module({ controllers: [TicketsListener], providers: [Tickets] })
class TicketsModule {}

async function start(options: StanTestHarnessOptions = { module: TicketsModule }): Promise<StanTestHarness> {
  const harness = await StanTestHarness.start({ server: { subscription: durableQueue('tickets') }, ...options });
  cleanUpAfterTest(() => harness.close());
  return harness;
}

@Controller()
class PaymentsListener {
  @StanEventPattern('payment:created', { inbox: { id: 'header' } })
  paid(): void {
    return undefined;
  }
}

@Module({ controllers: [PaymentsListener] })
class PaymentsModule {}

const isTicket = (id: string) => (ticket: Ticket) => ticket.id === id;

describe('the harness', () => {
  it('explains why an event did not reach its handler', async () => {
    const server = { subscription: durableQueue('payments'), store: new MemoryEventStore() };
    const harness = await start({ module: PaymentsModule, server });
    await harness.emit('payment:created', { orderId: 'a' });
    const { error, data } = await harness.failed('payment:created');
    expect(error).toMatchObject({ code: 'STAN_MISSING_EVENT_ID' });
    expect(data).toEqual({ orderId: 'a' });
    for (const orderId of ['b', 'c']) await harness.emit('payment:created', { orderId }, { id: '1' });
    await harness.acked('payment:created', undefined, { times: 2 });
    expect(await harness.handled('payment:created')).toMatchObject({ data: { orderId: 'b' } });
    expect(harness.timeline()).toContain('payment:created #3 not handled: duplicate');
  });

  it('redelivers an event deferred by RetryLaterException when the clock reaches its time, and not before', async () => {
    let isEarly = true;
    const seen: boolean[] = [];
    @Controller()
    class Expirations {
      @StanEventPattern('order:created')
      created(): void {
        seen.push(isEarly);
        if (isEarly) throw new RetryLaterException(15 * 60_000);
      }
    }
    @Module({ controllers: [Expirations] })
    class ExpirationModule {}
    const harness = await start({ module: ExpirationModule });
    await harness.emit('order:created', { id: 'a' });
    await harness.failed('order:created');
    await harness.advance('14m');
    expect(seen).toEqual([true]);
    isEarly = false;
    await harness.advance('1m');
    await harness.acked('order:created');
    expect(seen).toEqual([true, false]);
  });

  it('follows one event from its publisher to its ack', async () => {
    const harness = await start();
    await harness.emit('ticket:created', { id: 'a' });
    expect(await harness.emitted('ticket:created', isTicket('a'))).toMatchObject({
      sequence: 1,
      clientId: 'test-harness',
    });
    expect(await harness.delivered('ticket:created')).toMatchObject({ clientId: 'app', queueGroup: 'tickets:tickets' });
    expect(await harness.handled('ticket:created', isTicket('a'))).toMatchObject({ sequence: 1, data: { id: 'a' } });
    expect(await harness.acked('ticket:created', isTicket('a'))).toMatchObject({ sequence: 1, redeliveryCount: 0 });
    expect(harness.facts('redelivered', 'ticket:created')).toEqual([]);
  });

  it("runs an app configured for JetStream on the harness's own broker", async () => {
    const server = { subscription: durableQueue('tickets'), driver: jetstream() };
    const harness = await start({ module: TicketsModule, server });
    await harness.emit('ticket:created', { id: 'a' });
    expect(await harness.acked('ticket:created', isTicket('a'))).toMatchObject({ sequence: 1 });
  });

  it('advances half a minute instantly, so that a failed event is redelivered', async () => {
    const harness = await start();
    await harness.emit('ticket:created', { id: 'a', fails: 1 });
    const { error } = await harness.failed('ticket:created', isTicket('a'));
    expect(error).toMatchObject({ message: expect.stringContaining('not to be had') as string });
    await harness.advance('29s');
    expect(harness.facts('redelivered', 'ticket:created')).toEqual([]);
    await harness.advance('2s');
    expect(await harness.redelivered('ticket:created')).toMatchObject({ redeliveryCount: 1, clockMs: 31_000 });
    await harness.acked('ticket:created', isTicket('a'));
  });

  it("handles the first event after a restart that loses the broker's state", async () => {
    const harness = await start();
    await harness.emit('ticket:created', { id: 'before' });
    await harness.acked('ticket:created', isTicket('before'));
    await harness.broker.restart({ state: 'lose' });
    await harness.emit('ticket:created', { id: 'after' });
    expect(await harness.handled('ticket:created', isTicket('after'))).toMatchObject({ sequence: 1 });
  });

  it('waits for the nth matching event', async () => {
    const harness = await start();
    for (const id of ['a', 'b', 'a', 'c', 'a']) await harness.emit('ticket:created', { id });
    const third = await harness.handled<Ticket>('ticket:created', isTicket('a'), { times: 3 });
    expect(third.sequence).toBe(5);
  });

  it('reports a handler that returns a generator once the generator has finished', async () => {
    const work = latch();
    @Controller()
    class Steps {
      @StanEventPattern('ticket:created')
      async *created({ id }: Ticket): AsyncGenerator<string> {
        yield 'began';
        await work.wait();
        if (id === 'bad') throw new Error('the second step fails');
      }
    }
    @Module({ controllers: [Steps] })
    class StepsModule {}
    const harness = await start({ module: StepsModule });
    await harness.emit('ticket:created', { id: 'good' });
    await harness.emit('ticket:created', { id: 'bad' });
    await harness.delivered('ticket:created', isTicket('bad'));
    await harness.settle();
    expect(harness.facts('handled', 'ticket:created')).toEqual([]);
    work.open();
    await harness.handled('ticket:created', isTicket('good'));
    const { error } = await harness.failed('ticket:created', isTicket('bad'));
    expect(error).toMatchObject({ message: 'the second step fails' });
    expect(harness.facts('handled', 'ticket:created')).toHaveLength(1);
  });

  it('exposes the providers of the app', async () => {
    const harness = await start();
    await harness.emit('ticket:created', { id: 'a' });
    await harness.acked('ticket:created');
    expect(harness.get<Tickets>(Tickets).seen).toEqual([{ id: 'a' }]);
  });

  it('starts a testing module with its overrides', async () => {
    const fake = new Tickets();
    const module = Test.createTestingModule({ imports: [TicketsModule] })
      .overrideProvider(Tickets)
      .useValue(fake);
    const harness = await start({ module });
    await harness.emit('ticket:created', { id: 'a' });
    await harness.handled('ticket:created');
    expect(fake.seen).toHaveLength(1);
  });

  it("starts a publishing app once the broker's address is known", async () => {
    const harness = await start({
      moduleFor: ({ url, clusterId }) => ({
        module: TicketsModule,
        imports: [StanModule.register({ clusterId, servers: url, clientId: 'publisher' })],
      }),
    });
    await harness.get<ClientStan>(ClientStan).emitAsync('ticket:updated', { id: 'z' });
    expect(await harness.emitted('ticket:updated', isTicket('z'))).toMatchObject({ clientId: 'publisher' });
  });

  it('accepts an app that the test has started itself', async () => {
    const harness = await start({
      app: async ({ strategy }) => {
        const app = await NestFactory.createMicroservice(TicketsModule, { strategy, logger: false });
        await app.listen();
        return app;
      },
    });
    await harness.emit('ticket:created', { id: 'a' });
    await harness.handled('ticket:created', isTicket('a'));
  });

  it("shows the bytes of a payload that the app's deserializer rejects", async () => {
    const deserialize = () => {
      throw new Error('not a ticket');
    };
    const harness = await start({ module: TicketsModule, server: { deserializer: { deserialize } } });
    await harness.emit('ticket:created', { id: 'a' });
    expect((await harness.emitted('ticket:created')).data).toEqual(Buffer.from('{"id":"a"}'));
  });

  it("passes the headers to the app's deserializer for the events that it shows", async () => {
    const deserialize = (_bytes: Buffer, options?: Record<string, unknown>) => ({
      id: (options?.['headers'] as Map<string, string>).get('id'),
    });
    const harness = await start({ module: TicketsModule, server: { deserializer: { deserialize } } });
    await harness.emit('ticket:created', {}, { id: 'a' });
    expect((await harness.emitted('ticket:created')).data).toEqual({ id: 'a' });
  });

  it('leaves nothing open when the app does not start', async () => {
    let url = '';
    const outcome = StanTestHarness.start({
      app: (connection) => {
        url = connection.broker.url;
        return Promise.reject(new Error('no app'));
      },
    });
    await expect(outcome).rejects.toThrow('no app');
    const next = await StanTestHarness.start({ module: TicketsModule, broker: { port: Number(new URL(url).port) } });
    await next.close();
  });

  it('fails with an explanation when there is nothing to test', async () => {
    await expect(StanTestHarness.start({})).rejects.toThrow('needs a module to test');
  });
});

describe('waiting for an event that never occurs', () => {
  it('fails with the expectation and a timeline of what happened', async () => {
    const harness = await start();
    await harness.emit('ticket:created', { id: 'a', fails: 9 });
    await harness.failed('ticket:created');
    await harness.advance('31s');
    await harness.redelivered('ticket:created');
    const error = await harness
      .handled('ticket:created', isTicket('a'), { timeoutMs: 50 })
      .catch((reason: unknown) => reason);
    expect(error).toBeInstanceOf(FactMissingError);
    const { message } = error as FactMissingError;
    expect(message).toContain('"handled" on "ticket:created" matching the predicate (none so far) did not happen');
    expect(message).toContain("ticket:created #1 stored, emitted by test-harness: { id: 'a', fails: 9 }");
    expect(message).toContain('ticket:created #1 NOT handled: Error: ticket a is not to be had');
    expect(message).toContain('the clock is advanced by 31s');
    expect(message).toContain('30 s  ticket:created #1 sent again (1) to app (queue tickets:tickets)');
  });

  it('fails immediately when the predicate throws', async () => {
    const harness = await start();
    await harness.emit('ticket:created', { id: 'a' });
    const broken = () => {
      throw new Error('a broken predicate');
    };
    await harness.emitted('ticket:created');
    await expect(harness.emitted('ticket:created', broken)).rejects.toThrow('a broken predicate');
  });

  it('fails only the wait whose predicate throws for a later event', async () => {
    const harness = await start();
    const broken = harness.acked('ticket:created', () => {
      throw new Error('a broken predicate');
    });
    const outcomes = Promise.allSettled([broken, harness.acked('ticket:created')]);
    await harness.emit('ticket:created', { id: 'a' });
    expect(await outcomes).toMatchObject([{ reason: { message: 'a broken predicate' } }, { status: 'fulfilled' }]);
  });

  it('distinguishes a dead-lettered event from a handled one', async () => {
    @Controller()
    class Refusing {
      @StanEventPattern('ticket:created', { deadLetter: { subject: 'dead' } })
      created(): void {
        throw new NonRetriableException('never');
      }
    }
    @Module({ controllers: [Refusing] })
    class RefusingModule {}
    const harness = await start({ module: RefusingModule });
    await harness.emit('ticket:created', { id: 'a' });
    await harness.emitted('dead');
    await harness.acked('ticket:created');
    expect(harness.facts('handled', 'ticket:created')).toEqual([]);
  });
});

describe("a harness with a service's module", () => {
  @Controller()
  class RefusingListener {
    @StanEventPattern('ticket:refused')
    refused(): void {
      throw new NonRetriableException('never');
    }
  }

  @Module({
    // Never used: the harness's broker overrides it.
    imports: [StanModule.forRoot({ service: 'orders', servers: 'nats://127.0.0.1:1', driver: jetstream() })],
    controllers: [TicketsListener, RefusingListener],
    providers: [Tickets],
  })
  class AppModule {}

  it("runs it on the harness's broker, with production rules", async () => {
    const harness = await start({ module: AppModule, server: {} });
    await harness.get(ClientStan).emitAsync('ticket:created', { id: 'a' });
    expect(await harness.handled('ticket:created')).toMatchObject({ data: { id: 'a' } });
    await harness.emit('ticket:refused', {});
    await harness.emitted('orders:dead');
  });

  it('accepts a testing module builder', async () => {
    const tickets = new Tickets();
    const module = Test.createTestingModule({ imports: [AppModule] })
      .overrideProvider(Tickets)
      .useValue(tickets);
    const harness = await start({ module, server: {} });
    await harness.emit('ticket:created', { id: 'a' });
    await harness.handled('ticket:created');
    expect(tickets.seen).toEqual([{ id: 'a' }]);
  });
});
