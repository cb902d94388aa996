// @module-tag slow
import { describe, expect, it } from 'vitest';
import { durableQueue } from '../../../lib/index.js';
import { contract, emitAll, listenerFor, upTo } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { runCommand, startCommand } from '../../support/run-command.js';

contract('read-only commands', (t) => {
  const run = (...argv: string[]) => runCommand(t.broker, ...argv);

  async function json(...argv: string[]) {
    const { exitCode, out, err } = await run(...argv, '--json');
    expect(exitCode, err).toBe(0);
    return JSON.parse(out) as Record<string, unknown>[];
  }

  /** A stopped service that has handled 2 of 5 events. */
  async function setUpShop() {
    const subject = fresh('ticket');
    let handled = 0;
    const listener = listenerFor(subject, durableQueue('orders'), () => void (handled += 1));
    const app = await t.app({ controllers: [listener] });
    const client = await t.client();
    await client.emitAsync(subject, { id: 0, text: 'a\u001b[2J' });
    await client.emitAsync(subject, { id: 1 });
    await t.eventually(async () => handled === 2 && (await t.broker.facts.pendingCount(subject)) === 0);
    await app.close();
    for (const id of [2, 3, 4]) await client.emitAsync(subject, { id });
    return subject;
  }

  it('lag prints a row per service, and exits with 1 if the lag exceeds --above', async () => {
    const subject = await setUpShop();
    const row = { subject, service: 'orders', behind: 3, unacked: 0, members: 0, offline: true, lost: 0 };
    expect(await json('lag', '--subject', subject)).toEqual([row]);
    expect(await json('lag', '--subject', subject, '--service', 'mail')).toEqual([]);
    expect((await run('lag', '--subject', subject, '--above', '3')).exitCode).toBe(0);
    const { exitCode, out } = await run('lag', '--subject', subject, '--above', '2');
    expect(exitCode).toBe(1);
    expect(out).toMatch(/^SUBJECT +SERVICE +BEHIND +UNACKED +MEMBERS +OFFLINE +LOST\n\S+ +orders +3 +0 +0 +yes +0\n$/);
  });

  it('lag exits with 2 if --above is given for an unknown service or subject', async () => {
    const subject = await setUpShop();
    const unknown = { exitCode: 2, err: 'no subscription matches\n' };
    expect(await run('lag', '--subject', subject, '--service', 'ordres', '--above', '9')).toMatchObject(unknown);
    expect(await run('lag', '--subject', fresh('tpyo'), '--above', '9', '--json')).toMatchObject(unknown);
    expect(await run('lag', '--subject', subject, '--service', 'ordres')).toMatchObject({ ...unknown, exitCode: 0 });
  });

  it('channels lists the stored events and the subscribers of each channel', async () => {
    const subject = await setUpShop();
    const found = (await json('channels')).find((row) => row['subject'] === subject);
    const { first, last } = found as { first: number; last: number };
    // The figures cover the whole stream, including its other subjects.
    expect(found).toMatchObject({ events: last - first + 1, services: ['orders'] });
    expect(last).toBe((await t.broker.facts.sequences(subject)).at(-1));
    expect((await run('channels')).out).toContain(`${first}-${last}`);
  });

  it('peek prints the last events, in full as JSON and truncated in a table', async () => {
    const subject = await setUpShop();
    const events = await json('peek', subject, '--last', '2');
    const [, , , fourth, fifth] = await t.broker.facts.sequences(subject);
    expect(events.map(({ sequence, data }) => [sequence, data])).toEqual([
      [fourth, { id: 3 }],
      [fifth, { id: 4 }],
    ]);
    const { out } = await run('peek', subject);
    expect(out.split('\n')).toHaveLength(7);
    expect(out).not.toContain('\u001b');
  });

  it('tail prints events as they arrive until it is stopped', async () => {
    const subject = await setUpShop();
    const { io, ended } = startCommand(t.broker, 'tail', subject, '--json');
    await t.eventually(() => io.err().includes('waiting for events'));
    await (await t.client()).emitAsync(subject, { id: 5 });
    const line = await t.eventually(() => io.out() !== '' && io.out());
    expect(JSON.parse(line)).toMatchObject({
      sequence: (await t.broker.facts.sequences(subject))[5],
      data: { id: 5 },
    });
    io.stop();
    expect(await ended).toBe(0);
  });

  it("find locates an event by id, sequence or field, and shows each service's progress", async () => {
    const subject = await setUpShop();
    const [, second, , fourth, fifth] = await t.broker.facts.sequences(subject);
    const [handled] = await json('find', subject, '--id', '1');
    expect(handled).toMatchObject({
      sequence: second,
      services: [{ service: 'orders', state: 'handled' }],
      deadLetters: [],
    });
    const [waiting] = await json('find', subject, '--where', 'id=3', '--since', '1h');
    const state = `not sent yet: it is at ${second}, and offline`;
    expect(waiting).toMatchObject({ sequence: fourth, services: [{ state }] });
    expect((await run('find', subject, '--sequence', String(fifth))).out).toContain(`${subject} #${fifth}, stored `);
    expect(await run('find', subject, '--id', 'nobody')).toMatchObject({ exitCode: 2, out: '' });
    expect((await run('find', subject, '--where', '=3')).err).toBe('error: --where takes field=value, got "=3"\n');
  });

  it('find and peek print a 64-bit number as it was published', async () => {
    const subject = fresh('ticket');
    const client = await t.client({ serializer: { serialize: () => '{"id":9007199254740993}' } });
    await client.emitAsync(subject, {});
    expect((await run('find', subject, '--id', '9007199254740993', '--json')).out).toContain(
      '"id": 9007199254740993\n',
    );
    expect(await run('find', subject, '--id', '9007199254740992')).toMatchObject({ exitCode: 2 });
    expect((await run('peek', subject, '--json')).out).toContain('"id": 9007199254740993\n');
  });

  it('find shows which service dead-lettered the event, and why', async () => {
    const [subject, dead] = [fresh('ticket'), fresh('failed')];
    const options = { ...durableQueue('orders'), maxDeliveries: 1, deadLetter: { subject: dead } };
    const fail = () => {
      throw new TypeError('price is missing');
    };
    await t.app({ controllers: [listenerFor(subject, options, fail)] });
    await (await t.client()).emitAsync(subject, { id: 1 });
    const [sequence] = await t.eventually(async () => {
      const deadLetters = await t.broker.facts.sequences(dead);
      return deadLetters.length === 1 && deadLetters;
    });
    const [found] = await json('find', subject, '--id', '1');
    expect(found).toMatchObject({
      services: [{ service: 'orders', state: 'gave up on it' }],
      deadLetters: [{ channel: dead, sequence, state: 'open', cause: 'TypeError: price is missing' }],
    });
  });

  it.each([['peek'], ['tail'], ['find', '--sequence', '1']])(
    '%s rejects an unknown channel and does not create it',
    async (command, ...rest) => {
      const typo = fresh('tpyo');
      const { exitCode, err } = await run(command, typo, ...rest);
      expect(exitCode).toBe(2);
      expect(err).toContain(`the server has no channel "${typo}"`);
      expect(await t.broker.facts.channel(typo)).toBeUndefined();
    },
  );

  describe('exporter', () => {
    async function exporter() {
      const { io, ended } = startCommand(t.broker, 'exporter', '--listen', '127.0.0.1:0');
      const port = await t.eventually(() => /127\.0\.0\.1:(\d+)/.exec(io.err())?.[1] ?? false);
      const get = async (path: string) => {
        const response = await fetch(`http://127.0.0.1:${port}${path}`);
        return { status: response.status, text: await response.text() };
      };
      return { get, stop: () => (io.stop(), ended) };
    }

    it('listens on loopback by default, and rejects a port without a host', async () => {
      const help = startCommand(t.broker, 'exporter', '--help');
      await help.ended;
      expect(help.io.out()).toMatch(/default:\s+"127\.0\.0\.1:7777"/);
      for (const address of ['7777', ':7777']) {
        const { io, ended } = startCommand(t.broker, 'exporter', '--listen', address);
        expect(await ended).toBe(2);
        expect(io.err()).toMatch(/0\.0\.0\.0:7777.*127\.0\.0\.1:7777/);
      }
    });

    it('reports the lag of a stopped service to Prometheus and KEDA', async () => {
      const subject = await setUpShop();
      const { get, stop } = await exporter();
      const labels = `{subject="${subject}",queue_group="orders",durable="orders"}`;
      const { text } = await get('/metrics');
      for (const line of [`stan_lag_events${labels} 3`, `stan_durable_offline${labels} 1`, 'stan_monitoring_up 1'])
        expect(text.split('\n')).toContain(line);
      const last = (await t.broker.facts.sequences(subject)).at(-1);
      expect(text).toMatch(new RegExp(`nss_chan_last_seq\\{.*channel="${subject}"\\} ${last}`));
      expect(await get(`/lag?channel=${subject}&durable=orders&queue=orders`)).toMatchObject({ status: 200 });
      expect(JSON.parse((await get(`/lag?channel=${subject}&durable=orders`)).text)).toMatchObject({ lag: 3 });
      expect(await get(`/lag?channel=${subject}&durable=ordres`)).toMatchObject({ status: 404 });
      expect(await get('/lag')).toMatchObject({ status: 400 });
      await t.eventually(async () =>
        expect((await get('/metrics')).text).toMatch(/^stan_doctor_findings\{rule="offline",severity="error"\} [1-9]/m),
      );
      expect(await stop()).toBe(0);
    });

    it('reports a paused durable as paused, not as offline', async () => {
      const subject = fresh('ticket');
      const { server } = await t.app({ controllers: [listenerFor(subject, durableQueue('mail'), () => undefined)] });
      await server.pause({ subject });
      const { get, stop } = await exporter();
      const labels = `{subject="${subject}",queue_group="mail",durable="mail"}`;
      const lines = [`stan_durable_offline${labels} 0`, `stan_durable_paused${labels} 1`];
      await t.eventually(async () =>
        expect((await get('/metrics')).text.split('\n')).toEqual(expect.arrayContaining(lines)),
      );
      expect(await stop()).toBe(0);
    });
  });

  it('reads a large number of events in order', async () => {
    const subject = fresh('ticket');
    await emitAll(await t.client(), subject, upTo(1_500));
    const events = await json('peek', subject, '--last', '1400');
    expect(events.map(({ data }) => data)).toEqual(upTo(1_500).slice(100));
  });
});
