// @module-tag slow
import { once } from 'node:events';
import { UseInterceptors } from '@nestjs/common';
import type { CallHandler, ExecutionContext } from '@nestjs/common';
import { NonRetriableException, RetryLaterException } from 'nestjs-stan';
import type { StanContext } from 'nestjs-stan';
import { timeout } from 'rxjs';
import { expect, it } from 'vitest';
import { contract } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { usePostgres } from '../support/postgres/use-postgres.js';
import { runCommand } from '../support/run-command.js';
import { SourceFixture, sources } from '../support/sources.js';
import type { SourceEvent } from '../support/sources.js';
import { eventually, latch, quietFor } from '../support/wait.js';

const postgres = usePostgres();

/** A handler whose runs last until the test ends them. Events of different tickets may start in any order. */
function heldHandler() {
  const started: string[] = [];
  const open = new Map<string, () => void>();
  const handle = ({ id }: SourceEvent): Promise<void> => {
    started.push(id);
    return new Promise((resolve) => open.set(id, resolve));
  };
  const endAll = () => {
    for (const end of open.values()) end();
    open.clear();
  };
  return { started, handle, endAll };
}

// Add every new event source to `sources`, so that it runs these tests.
for (const source of sources) {
  contract(`an event that ${source.title}`, (t) => {
    const createFixture = () => new SourceFixture(t, source, postgres);

    it('waits while its subject is paused', async () => {
      const fixture = createFixture();
      const ran: string[] = [];
      const { server } = await fixture.start({}, ({ id }: SourceEvent) => ran.push(id));
      const come = await fixture.prepare('a');
      await server.pause({ subject: fixture.subject });
      await come();
      await quietFor(400);
      expect(ran).toEqual([]);
      await server.resume({ subject: fixture.subject });
      await t.eventually(() => ran.length === 1);
      expect(fixture.reported).toEqual({ failures: [], undecodable: [], deadLetters: [] });
    });

    it('waits for a free concurrency slot', async () => {
      const fixture = createFixture();
      const { started, handle, endAll } = heldHandler();
      const { server } = await fixture.start({ concurrency: 1, maxInFlight: 64, ackWaitMs: 30_000 }, handle);
      await fixture.send('a', 'b');
      await t.eventually(() => started.length === 1 && fixture.waiting(server) === 1);
      await quietFor(100);
      expect(started).toHaveLength(1);
      endAll();
      await t.eventually(() => started.length === 2);
      endAll();
    });

    it('waits for earlier events in its lane, while other lanes run', async () => {
      const fixture = createFixture();
      const { started, handle, endAll } = heldHandler();
      const { server } = await fixture.start(
        { lane: ({ lane }: SourceEvent) => lane, singleActive: false, ackWaitMs: 30_000 },
        handle,
      );
      await fixture.send('a1', 'a2', 'b1');
      await t.eventually(() => started.length === 2 && fixture.waiting(server) === 1);
      await quietFor(100);
      expect(started.map((id) => id.slice(0, 1)).sort()).toEqual(['a', 'b']);
      endAll();
      await t.eventually(() => started.length === 3);
      endAll();
    });

    it('is dead-lettered after a non-retriable failure', async () => {
      const fixture = createFixture();
      let runs = 0;
      await fixture.start({}, () => {
        runs += 1;
        throw new NonRetriableException('sold out');
      });
      await fixture.send('a');
      await t.eventually(() => fixture.reported.deadLetters.length === 1);
      expect(runs).toBe(1);
      expect(fixture.reported.deadLetters).toMatchObject([{ message: 'sold out' }]);
    });

    it('is retried no earlier than its handler requested', async () => {
      const fixture = createFixture();
      const atMs: number[] = [];
      await fixture.start({}, () => {
        atMs.push(performance.now());
        if (atMs.length === 1) throw new RetryLaterException(300);
      });
      await fixture.send('a');
      await t.eventually(() => atMs.length === 2);
      // Timers and clocks are rounded to a millisecond.
      expect(atMs[1]! - atMs[0]!).toBeGreaterThan(298);
      expect(fixture.reported.deadLetters).toEqual([]);
    });

    it('is dead-lettered without running the handler if it is undecodable', async () => {
      const fixture = createFixture();
      let runs = 0;
      await fixture.start({}, () => void (runs += 1));
      const come = await fixture.prepare('a');
      fixture.areBytesBad = true;
      await come();
      await t.eventually(() => fixture.reported.deadLetters.length === 1);
      expect([runs, fixture.reported.undecodable.length, fixture.reported.failures]).toEqual([0, 1, []]);
    });

    it('uses up no delivery while the event store is down', async () => {
      const fixture = createFixture();
      const ran: string[] = [];
      const { server } = await fixture.start({ maxDeliveries: 1, ackWaitMs: 1_000 }, ({ id }: SourceEvent) =>
        ran.push(id),
      );
      const come = await fixture.prepare('a');
      fixture.isStoreDown = true;
      await come();
      await t.eventually(() => server.problems().some((problem) => problem.includes('ECONNREFUSED')));
      fixture.isStoreDown = false;
      await t.eventually(() => ran.length === 1);
      expect(fixture.reported.deadLetters).toEqual([]);
    });

    it('fails only after its handler has finished, even if an interceptor fails earlier', async () => {
      const fixture = createFixture();
      const ends = latch();
      let runs = 0;
      const method = async () => {
        runs += 1;
        if (runs === 1) await ends.promise;
      };
      await fixture.start({ ackWaitMs: 30_000 }, method, [failsAfter(5)]);
      await fixture.send('a');
      await t.eventually(() => runs === 1);
      await quietFor(200);
      expect([runs, fixture.reported.failures]).toEqual([1, []]);
      ends.open();
      await t.eventually(() => fixture.reported.failures.length === 1);
      expect(fixture.reported.failures).toMatchObject([{ name: 'TimeoutError' }]);
    });

    it('is rolled back at its timeout, but fails only when its handler has ended, in whatever instance', async () => {
      const fixture = createFixture();
      const { started, handle, endAll } = heldHandler();
      const options = { timeoutMs: 50, ackWaitMs: 30_000, maxDeliveries: 1 };
      await fixture.start(options, handle);
      await fixture.send('a');
      await t.eventually(() => started.length === 1);
      await quietFor(100);
      await fixture.start(options, handle);
      await quietFor(300);
      expect([started, fixture.reported.failures]).toEqual([['a'], []]);
      endAll();
      await t.eventually(() => fixture.reported.deadLetters.length === 1);
      expect(fixture.reported.deadLetters).toMatchObject([{ code: 'STAN_HANDLER_TIMEOUT' }]);
    });

    it('is aborted and dead-lettered by dead-letters add while it runs', async () => {
      const fixture = createFixture();
      let runs = 0;
      const handle = (_event: SourceEvent, { signal }: StanContext) => ((runs += 1), once(signal, 'abort'));
      await fixture.start({ timeoutMs: 600_000 }, handle, [], { control: fresh('control') });
      await fixture.send('a');
      await t.eventually(() => runs === 1);
      const flags = ['--service', fixture.service, '--sequence', '1'];
      const { err, exitCode } = await runCommand(t.broker, 'dead-letters', 'add', fixture.subject, ...flags);
      expect([exitCode, err]).toEqual([0, expect.stringContaining('the run may still succeed')]);
      await eventually(() => fixture.reported.deadLetters.length === 1);
      expect([runs, fixture.reported.deadLetters]).toMatchObject([1, [{ name: 'DeadLetterRequest' }]]);
    });

    it('is kept if the service stops before running it', async () => {
      const fixture = createFixture();
      const { started, handle, endAll } = heldHandler();
      const options = { concurrency: 1, maxInFlight: 64, maxDeliveries: 1, ackWaitMs: 2_000 };
      const first = await fixture.start(options, handle);
      await fixture.send('a', 'b');
      await t.eventually(() => started.length === 1 && fixture.waiting(first.server) === 1);
      const closed = first.close();
      endAll();
      await closed;
      expect(started).toHaveLength(1);
      const later: string[] = [];
      await fixture.start(options, ({ id }: SourceEvent) => later.push(id));
      await t.eventually(() => later.length === 1, { timeoutMs: 20_000 });
      expect([...started, ...later].sort()).toEqual(['a', 'b']);
      expect(fixture.reported).toEqual({ failures: [], undecodable: [], deadLetters: [] });
    });
  });
}

/** An interceptor that fails after the given time, while the handler keeps running. */
function failsAfter(ms: number): MethodDecorator {
  return UseInterceptors({
    intercept: (_context: ExecutionContext, next: CallHandler) => next.handle().pipe(timeout(ms)),
  });
}
