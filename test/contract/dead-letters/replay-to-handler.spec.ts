// @module-tag slow
import { describe, expect, it } from 'vitest';
import { runDeadLetters } from '../../../lib/cli/dead-letters/run-dead-letters.js';
import { createDeadLetter, replaySubject } from '../../../lib/core/dead-letters/dead-letter.js';
import type { DeadLetter } from '../../../lib/core/dead-letters/dead-letter.js';
import { NonRetriableException, durableQueue } from '../../../lib/index.js';
import type { Contract } from '../../support/contract.js';
import { Recorder, contract, listenerFor } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { testIo } from '../../support/test-io.js';

interface Ticket {
  readonly id: number;
}

contract('dead letters of a running service', (t) => {
  describe('an event that one of two services dead-lettered', () => {
    it('is listed, and after a replay runs only in that service, with its original sequence', async () => {
      const shop = await startShop(t);
      await shop.publish({ id: 1 });
      await shop.whenDead(1);
      expect(shop.billing.data).toEqual([{ id: 1 }]);
      const billed = shop.billing.sequences;

      shop.fix();
      expect(await command(t, ['replay', '--all', '--subject', shop.dead])).toMatch(/^dead letter \d+ replayed to /);
      await t.eventually(() => shop.orders.count === 1, { what: 'the replayed event' });
      expect(shop.orders.deliveries[0]).toMatchObject({ data: { id: 1 }, sequence: billed[0], redelivered: true });

      await shop.publish({ id: 2 });
      await t.eventually(() => shop.orders.count === 2 && shop.billing.count === 2);
      expect(shop.billing.data).toEqual([{ id: 1 }, { id: 2 }]);
      expect(await listed(t, shop.dead)).toEqual([]);
    });

    it('reaches both services when it is replayed to its subject', async () => {
      const shop = await startShop(t);
      await shop.publish({ id: 1 });
      await shop.whenDead(1);
      shop.fix();
      await command(t, ['replay', '--to-subject', '--all', '--subject', shop.dead]);
      await t.eventually(() => shop.orders.count === 1 && shop.billing.count === 2);
    });

    it('becomes a new dead letter of the original event when the handler fails again', async () => {
      const shop = await startShop(t);
      await shop.publish({ id: 1 });
      await shop.whenDead(1);
      await command(t, ['replay', '--all', '--handler', '--subject', shop.dead]);
      const [letter] = await t.eventually(async () => {
        const open = await listed(t, shop.dead);
        return open.length === 1 && open;
      });
      expect(letter).toMatchObject({
        subject: shop.event,
        sequence: (await t.broker.facts.sequences(shop.event))[0],
        service: 'orders',
        payload: { data: '{"id":1}' },
      });
      expect(letter?.deliveries).toBeGreaterThan(1);
    });
  });
});

contract('a dead letter of one of two handlers of its subject', (t) => {
  /** A service with two handlers whose class names come from the build. */
  const startRelease = async (subjects: { event: string; dead: string }, names: readonly string[], isDown: boolean) => {
    const runs: string[] = [];
    const shared = { ...durableQueue('orders'), maxDeliveries: 1, deadLetter: { subject: subjects.dead } };
    const stock = listenerFor(subjects.event, shared, () => void runs.push('stock'));
    const mailer = listenerFor(subjects.event, { ...shared, durableName: 'orders-mail' }, () => {
      if (isDown) throw new Error('the mail server is down');
      runs.push('mail');
    });
    [stock, mailer].forEach((type, index) => Object.defineProperty(type, 'name', { value: names[index] }));
    return { runs, app: await t.app({ controllers: [stock, mailer] }) };
  };

  it('is replayed to its own subscription, even if the next build renames the classes', async () => {
    const subjects = { event: fresh('order'), dead: fresh('dead') };
    const first = await startRelease(subjects, ['d', 'u'], true);
    await (await t.client()).emitAsync(subjects.event, {});
    const [letter] = await t.eventually(async () => {
      const open = await listed(t, subjects.dead);
      return open.length === 1 && first.runs.length === 1 && open;
    });
    expect(letter).toMatchObject({ subscription: { queueGroup: 'orders', durableName: 'orders-mail' } });
    await first.app.close();

    const second = await startRelease(subjects, ['u', 'f'], false);
    await command(t, ['replay', '--all', '--handler', '--subject', subjects.dead]);
    await t.eventually(() => second.runs.length > 0);
    expect(second.runs).toEqual(['mail']);
  });

  it('is routed by handler name if its subscription is not recorded or no longer exists', async () => {
    const subjects = { event: fresh('order'), dead: fresh('dead') };
    const { runs } = await startRelease(subjects, ['Stock', 'Mailer'], false);
    const client = await t.rawClient();
    const letter = {
      version: 1,
      subject: subjects.event,
      sequence: 1,
      deliveries: 1,
      service: 'orders',
      clientId: 'orders',
      timestamp: new Date(0).toISOString(),
      failedAt: new Date(0).toISOString(),
      error: { name: 'Error', message: 'down' },
      payload: { encoding: 'utf8', data: '{}' },
    };
    const gone = { queueGroup: 'orders', durableName: 'orders-post' };
    const letters = [{ handler: 'Mailer.handle' }, { handler: 'Stock.handle', subscription: gone }];
    for (const own of letters) await client.publish(subjects.dead, JSON.stringify({ ...letter, ...own }));
    await command(t, ['replay', '--all', '--handler', '--subject', subjects.dead]);
    await t.eventually(() => runs.length === 2);
    expect(runs.toSorted()).toEqual(['mail', 'stock']);
  });
});

contract('replayed dead letters of a paused handler', (t) => {
  it('do not block the replays of other handlers, and run after the pause', async () => {
    const [paused, other, dead] = [fresh('ticket'), fresh('order'), fresh('dead')];
    const runs = { paused: 0, other: 0 };
    const shared = { ...durableQueue('orders'), deadLetter: { subject: dead }, ackWaitMs: 5_000 };
    const { server, log } = await t.app({
      controllers: [
        listenerFor(paused, shared, () => void (runs.paused += 1)),
        listenerFor(other, shared, () => void (runs.other += 1)),
      ],
    });
    await server.pause({ subject: paused });
    const error = new Error('the first time');
    const metadata = { handler: 'Listener.handle', service: 'orders', clientId: 'orders', deliveries: 1, error };
    const buildDeadLetter = (subject: string, sequence: number) => {
      const stored = { subject, sequence, timestampNs: 1.7e18, headerText: '', data: Buffer.from('{}') };
      return createDeadLetter({ ...stored, redelivered: false, redeliveryCount: 0, native: undefined }, metadata);
    };
    // More than the 64 that a subscription gets by default.
    const letters = Array.from({ length: 100 }, (_, index) => buildDeadLetter(paused, index + 1));
    const client = await t.client();
    for (const letter of [...letters, buildDeadLetter(other, 1)]) await client.emitAsync(replaySubject(dead), letter);
    await t.eventually(() => runs.other === 1);
    expect(runs.paused).toBe(0);
    await server.resume({ subject: paused });
    await t.eventually(() => runs.paused === 100);
    expect(log.filter(({ text }) => text.includes('ackWait'))).toEqual([]);
  });
});

/** Two services on one subject. `orders` dead-letters every event until it is fixed. */
async function startShop(t: Contract) {
  const event = fresh('ticket');
  const dead = fresh('dead');
  const orders = new Recorder<Ticket>();
  const billing = new Recorder<Ticket>();
  let isBroken = true;
  const failing = listenerFor(event, { ...durableQueue('orders'), deadLetter: { subject: dead } }, (data, context) => {
    if (isBroken) throw new NonRetriableException('price is missing');
    orders.add(data, context);
  });
  const fine = listenerFor(event, durableQueue('billing'), (data, context) => {
    billing.add(data, context);
  });
  await t.app({ controllers: [failing] });
  await t.app({ controllers: [fine] });
  const client = await t.rawClient();
  return {
    event,
    dead,
    orders,
    billing,
    fix: () => (isBroken = false),
    publish: (ticket: Ticket) => client.publish(event, JSON.stringify(ticket)),
    whenDead: (count: number) =>
      t.eventually(async () => (await listed(t, dead)).length === count, { what: 'a dead letter' }),
  };
}

async function command(t: Contract, argv: readonly string[]): Promise<string> {
  const io = testIo({ env: { NATS_URL: t.broker.url, NATS_CLUSTER_ID: t.broker.clusterId, ...t.broker.cliEnv } });
  const exitCode = await runDeadLetters(argv, io);
  expect(exitCode, io.err()).toBe(0);
  return io.out();
}

async function listed(t: Contract, dead: string): Promise<DeadLetter[]> {
  const entries = JSON.parse(await command(t, ['list', '--json', '--subject', dead])) as { letter: DeadLetter }[];
  return entries.map(({ letter }) => letter);
}
