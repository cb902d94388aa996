import type { StanContext } from 'nestjs-stan';
import { durableQueue } from 'nestjs-stan';
import { expect, it } from 'vitest';
import { runDoctor } from '../../lib/cli/doctor/run-doctor.js';
import { contract, emitAll, listenerFor, Recorder, upTo } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { startTcpProxy } from '../support/tcp-proxy.js';
import { testIo } from '../support/test-io.js';
import { eventually } from '../support/wait.js';

contract('queue groups', (t) => {
  const ascending = (values: readonly number[]) => [...values].sort((a, b) => a - b);

  it('D31 deliver each event to every group, and to one member within a group', async () => {
    const subject = fresh('orders');
    const members = [
      { queueGroup: 'billing', seen: new Recorder<number>() },
      { queueGroup: 'billing', seen: new Recorder<number>() },
      { queueGroup: 'shipping', seen: new Recorder<number>() },
    ];
    for (const { queueGroup, seen } of members) {
      await t.app({
        controllers: [listenerFor(subject, { queueGroup, startAt: 'first' }, (id: number, c) => seen.add(id, c))],
      });
    }
    await emitAll(await t.client(), subject, upTo(100));
    const seenBy = (group: string) =>
      members.filter((member) => member.queueGroup === group).flatMap(({ seen }) => seen.data);
    await eventually(() => expect([seenBy('billing').length, seenBy('shipping').length]).toEqual([100, 100]));
    expect(ascending(seenBy('billing'))).toEqual(upTo(100));
    expect(members.filter(({ seen }) => seen.count === 0)).toEqual([]);
  });

  t.only(
    'limitsMembers',
    '[STAN-QUEUE-1] D31 prefer the member with the fewest unacked events, so shares are equal while no member acks',
    async () => {
      const subject = fresh('orders');
      const members = upTo(5).map(() => [] as StanContext[]);
      for (const contexts of members) {
        const options = { queueGroup: 'orders', startAt: 'first', ackMode: 'manual', maxInFlight: 1_000 } as const;
        await t.app({ controllers: [listenerFor(subject, options, (_, context) => void contexts.push(context))] });
      }
      const shares = () => members.map(({ length }) => length);
      const client = await t.client();
      await emitAll(client, subject, upTo(500));
      await eventually(() => expect(shares()).toEqual([100, 100, 100, 100, 100]));
      for (const context of members[2] ?? []) context.ack();
      await eventually(async () => expect(await t.broker.facts.pendingCount(subject)).toBe(400));
      await emitAll(client, subject, upTo(100));
      await eventually(() => expect(shares()).toEqual([100, 100, 200, 100, 100]));
    },
  );

  it("warn on both members, at each start, if they handle the group's events in different methods", async () => {
    const subject = fresh('orders');
    const group = fresh('billing');
    const start = (name: string, queueGroup = group) => {
      const controller = listenerFor(subject, durableQueue(queueGroup), () => undefined);
      Object.defineProperty(controller, 'name', { value: name });
      return t.app({ controllers: [controller] });
    };
    const apps = [await start('Bills'), await start('Mails', fresh('mails')), await start('Bills')];
    // Nest has one logger for all apps of a process.
    const warnings = (name: string) =>
      apps.flatMap(({ log }) =>
        log.filter(({ text }) => text.includes(`"${group}" and handles "${subject}" in ${name}.`)),
      );
    apps.push(await start('Mails'));
    await eventually(() => expect([warnings('Mails').length, warnings('Bills').length]).toEqual([2, 1]));
    apps.push(await start('Mails'));
    await eventually(() => expect([warnings('Mails').length, warnings('Bills').length]).toEqual([2, 2]));
    const io = testIo();
    const { url, clusterId, driver, monitoringUrl } = t.broker;
    const flags =
      driver === undefined ? ['--cluster', clusterId, '--monitoring', monitoringUrl] : ['--driver', 'jetstream'];
    await runDoctor(['--servers', url, ...flags, '--json'], io);
    const findings = JSON.parse(io.out()) as { rule: string; service: string; finding: string }[];
    expect(findings.filter(({ rule }) => rule === 'one-name-for-two')).toMatchObject([
      { service: group, finding: expect.stringContaining(`"${subject}" in Mails.`) },
    ]);
  });

  it('D31 treat two durable names in one queue group as separate groups', async () => {
    const subject = fresh('orders');
    const [one, other] = [new Recorder<number>(), new Recorder<number>()];
    for (const [durableName, seen] of [
      ['one', one],
      ['other', other],
    ] as const) {
      const options = { queueGroup: 'orders', durableName, startAt: 'first' } as const;
      await t.app({ controllers: [listenerFor(subject, options, (id: number, c) => seen.add(id, c))] });
    }
    await emitAll(await t.client(), subject, upTo(10));
    await eventually(() => expect([one.data, other.data]).toEqual([upTo(10), upTo(10)]));
  });

  it('[JS-CONS-6] apply maxInFlight to each member, not to the group', async () => {
    const subject = fresh('orders');
    const options = { queueGroup: fresh('workers'), ackMode: 'manual', maxInFlight: 2, ackWaitMs: 60_000 } as const;
    const members = [new Recorder(), new Recorder()];
    for (const seen of members) {
      const listener = listenerFor(subject, options, (data, context) => seen.add(data, context));
      await t.app({ controllers: [listener], server: { drainTimeoutMs: 100 } });
    }
    await emitAll(await t.client(), subject, upTo(10));
    await eventually(() => expect(members.map(({ count }) => count)).toEqual([2, 2]));
  });

  it("D32 move a leaving member's pending events to a member that stays or joins", async () => {
    const subject = fresh('orders');
    const group = { ...durableQueue(fresh('orders')), ackWaitMs: 1_000 };
    let stuck = 0;
    const leaving = await t.app({
      server: { drainTimeoutMs: 100 },
      controllers: [listenerFor(subject, { ...group, ackMode: 'manual' }, () => void (stuck += 1))],
    });
    await emitAll(await t.client(), subject, upTo(20));
    await eventually(() => stuck === 20);
    const seen = new Recorder<number>();
    await t.app({ controllers: [listenerFor(subject, group, (id: number, context) => seen.add(id, context))] });
    await leaving.close();
    await t.eventually(() => expect(ascending(seen.data)).toEqual(upTo(20)), { what: 'all 20 events' });
    await eventually(async () => expect(await t.broker.facts.pendingCount(subject)).toBe(0));
  });

  it('D32 do not stall when a member crashes', async () => {
    const subject = fresh('orders');
    const group = { ...durableQueue(fresh('orders')), ackWaitMs: 1_000 };
    const proxy = await startTcpProxy(() => t.broker.port);
    const dying = new Recorder<number>();
    const alive = new Recorder<number>();
    await t.app({
      server: { servers: proxy.url },
      controllers: [listenerFor(subject, { ...group, ackMode: 'manual' }, (id: number, c) => dying.add(id, c))],
    });
    await t.app({ controllers: [listenerFor(subject, group, (id: number, context) => alive.add(id, context))] });
    const client = await t.client();
    await emitAll(client, subject, upTo(20));
    await eventually(() => expect(dying.count + alive.count).toBe(20));
    proxy.refuse();
    await emitAll(client, subject, upTo(40).slice(20));
    await t.eventually(() => expect(ascending(alive.data)).toEqual(upTo(40)), {
      what: 'all 40 events at the other member',
    });
  });

  it('deliver all 50 events after ten members have started and stopped concurrently', async () => {
    const subject = fresh('orders');
    const group = durableQueue(fresh('orders'));
    const seen = new Recorder<number>();
    const listener = () => listenerFor(subject, group, (id: number, context) => seen.add(id, context));
    const apps = await Promise.all(upTo(10).map(() => t.app({ controllers: [listener()] })));
    await Promise.all(apps.map((app) => app.close()));
    await t.app({ controllers: [listener()] });
    await emitAll(await t.client(), subject, upTo(50));
    await eventually(() => expect(seen.data).toEqual(upTo(50)));
  });
});
