// @module-tag slow
import { connect } from '@nats-io/transport-node';
import { jetstreamManager } from '@nats-io/jetstream';
import { Controller } from '@nestjs/common';
import { Ctx, Payload } from '@nestjs/microservices';
import { defineEvents, durableQueue, payload, StanLag } from 'nestjs-stan';
import type { StanContext } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { StanMetrics } from 'nestjs-stan/prometheus';
import { Registry } from 'prom-client';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { contract, listenerFor, upTo } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { runCommand } from '../../support/run-command.js';
import { startServiceApp } from '../../support/service-app.js';
import { eventually } from '../../support/wait.js';

contract(
  'wildcard handlers',
  (t) => {
    /** Creates a stream for all subjects under a unique prefix, and its driver. */
    function createShopStream() {
      const root = fresh('shop');
      return { root, driver: jetstream({ declare: [{ name: root, subjects: [`${root}.>`], maxAgeMs: 3_600_000 }] }) };
    }

    async function connectManager() {
      const connection = await connect({ servers: t.broker.url });
      cleanUpAfterTest(() => connection.close());
      return jetstreamManager(connection);
    }

    it('receive every matching event with its own subject, also when patterns overlap', async () => {
      const { root, driver } = createShopStream();
      const seen: string[] = [];
      const see = (handler: string) => (id: number, context: { getSubject(): string }) =>
        void seen.push(`${handler} ${context.getSubject()} ${id}`);
      await t.app({
        server: { driver },
        controllers: [
          listenerFor(`${root}.*.created`, durableQueue('created'), see('created')),
          listenerFor(`${root}.>`, durableQueue('all'), see('all')),
          listenerFor(`${root}.de.created`, durableQueue('de'), see('de')),
        ],
      });
      const client = await t.client({ driver });
      for (const [id, subject] of ['de.created', 'fr.created', 'fr.paid'].entries())
        await client.emitAsync(`${root}.${subject}`, id);
      const expected = [
        ...[`created ${root}.de.created 0`, `all ${root}.de.created 0`, `de ${root}.de.created 0`],
        ...[`created ${root}.fr.created 1`, `all ${root}.fr.created 1`, `all ${root}.fr.paid 2`],
      ];
      await eventually(() => expect([...seen].sort()).toEqual(expected.sort()));
      const { config } = await (await connectManager()).streams.info(root);
      expect(config).toMatchObject({ subjects: [`${root}.>`], max_age: 3_600_000 * 1e6 });
    });

    it('dead-letter an event under its own subject, and receive its replay', async () => {
      const { root, driver } = createShopStream();
      // The dead letters are in the events' stream, but no consumer delivers them.
      const dead = `${root}.dead`;
      const [seen, deadLetters] = [[] as string[], [] as string[]];
      let isBroken = true;
      const handle = (id: number, context: { getSubject(): string }) => {
        if (isBroken) throw new Error('broken');
        seen.push(`${context.getSubject()} ${id}`);
      };
      const options = {
        ...durableQueue(fresh('mail')),
        ackWaitMs: 1_000,
        maxDeliveries: 1,
        deadLetter: { subject: dead },
      };
      const { server } = await t.app({
        server: { driver },
        controllers: [listenerFor(`${root}.*.created`, { ...options, retry: false }, handle)],
      });
      server.on('deadLettered', ({ subject, pattern }) => deadLetters.push(`${subject} by ${pattern}`));
      await (await t.client({ driver })).emitAsync(`${root}.de.created`, 7);
      await eventually(() => expect(deadLetters).toEqual([`${root}.de.created by ${root}.*.created`]));
      const found = await runCommand(t.broker, 'find', `${root}.de.created`, '--sequence', '1');
      expect(found.out).toContain(`dead letter 2 of ${dead}: `);
      const { out } = await runCommand(t.broker, 'doctor');
      expect(out).toContain(`${dead}: 1 open dead letter\n`);
      expect(out).toContain(`has a max_age of 1h, so older dead letters are deleted`);
      const expected = out.split('\n').filter((line) => line.includes(`${root}.`) && line.includes('several subjects'));
      expect(expected).toHaveLength(1);
      isBroken = false;
      const replay = await runCommand(t.broker, 'dead-letters', 'replay', '--to-subject', '--subject', dead, '--all');
      expect(replay.exitCode, replay.err).toBe(0);
      await eventually(() => expect(seen).toEqual([`${root}.de.created 7`]));
    });

    it('receive their own replays when patterns overlap, even if the next build renames their classes', async () => {
      const { root, driver } = createShopStream();
      const dead = fresh('dead');
      const seen: string[] = [];
      const shared = { ...durableQueue(fresh('mail')), maxDeliveries: 1, retry: false, deadLetter: { subject: dead } };
      const start = (names: readonly string[], isBroken: boolean) => {
        const controllers = [`${root}.*.created`, `${root}.>`].map((pattern, index) =>
          listenerFor(pattern, shared, () => {
            if (isBroken && index === 1) throw new Error('broken');
            seen.push(pattern);
          }),
        );
        controllers.forEach((type, index) => Object.defineProperty(type, 'name', { value: names[index] }));
        return t.app({ server: { driver }, controllers });
      };
      const { app, server } = await start(['a', 'b'], true);
      const whenDead = new Promise((resolve) => server.on('deadLettered', resolve));
      await (await t.client({ driver })).emitAsync(`${root}.de.created`, 1);
      await whenDead;
      const { out } = await runCommand(t.broker, 'find', `${root}.de.created`, '--sequence', '1');
      expect(out).toContain(`: acked (by ${root}.*.created)`);
      expect(out).toContain(`: gave up on it (by ${root}.>)`);
      await app.close();
      await start(['b', 'a'], false);
      await runCommand(t.broker, 'dead-letters', 'replay', '--subject', dead, '--all', '--handler');
      await eventually(() => expect(seen).toEqual([`${root}.*.created`, `${root}.>`]));
    });

    it('produce one metric series and one lag row, however many subjects match', async () => {
      const { root, driver } = createShopStream();
      let count = 0;
      const pattern = `${root}.*.created`;
      const app = await t.app({
        server: { driver },
        controllers: [listenerFor(pattern, durableQueue('orders'), () => void (count += 1))],
      });
      const registry = new Registry();
      const metrics = new StanMetrics({ server: app.server, registry });
      cleanUpAfterTest(() => metrics.close());
      const client = await t.client({ driver });
      await Promise.all(upTo(300).map((id) => client.emitAsync(`${root}.c${id}.created`, id)));
      await eventually(() => expect(count).toBe(300));
      const series = async () =>
        (await registry.metrics()).split('\n').filter((line) => /^stan_handled_total\{.*"acked"/.test(line));
      await eventually(async () => expect(await series()).toEqual([expect.stringMatching(/ 300$/)]));
      expect((await series())[0]).toContain(`subject="${pattern}"`);
      await app.close();
      await client.emitAsync(`${root}.de.created`, 1);
      const lag = await runCommand(t.broker, 'lag', '--json', '--service', 'orders');
      expect(JSON.parse(lag.out)).toContainEqual(expect.objectContaining({ subject: pattern, behind: 1 }));
      const event = await runCommand(t.broker, 'find', `${root}.de.created`, '--sequence', '301');
      expect(event.out).toContain('orders: not sent yet');
    });

    it('are paused by their pattern', async () => {
      const { root, driver } = createShopStream();
      const control = fresh('control');
      const seen: number[] = [];
      const pattern = `${root}.*.created`;
      const service = fresh('orders');
      const { server } = await t.app({
        server: { driver, control },
        controllers: [listenerFor(pattern, durableQueue(service), (id: number) => void seen.push(id))],
      });
      const client = await t.client({ driver });
      const flags = [pattern, '--service', service, '--control', control];
      const pause = await runCommand(t.broker, 'pause', ...flags);
      expect(pause.exitCode, pause.err).toBe(0);
      const isPaused = async () => (await runCommand(t.broker, 'paused', '--json', '--control', control)).out;
      await eventually(async () => expect(await isPaused()).toContain(pattern));
      await client.emitAsync(`${root}.de.created`, 1);
      const resume = await runCommand(t.broker, 'resume', ...flags);
      expect(resume.exitCode, resume.err).toBe(0);
      await eventually(() => expect(seen).toEqual([1]));
      const part = await runCommand(t.broker, 'pause', `${root}.de.created`, ...flags.slice(1));
      await expect(server.pause({ subject: `${root}.de.created` })).rejects.toThrow(`pause "${pattern}" as a whole`);
      expect([part.exitCode, part.err]).toEqual([2, expect.stringContaining(`by the pattern "${pattern}"`)]);
      expect(JSON.parse(await isPaused())).toEqual([]);
    });

    it('are distinguished by lag and forget from other handlers of the same events', async () => {
      const { root, driver } = createShopStream();
      const [service, subject, pattern] = [fresh('orders'), `${root}.de.created`, `${root}.*.created`];
      const app = await t.app({
        server: { driver },
        controllers: [subject, pattern].map((name) => listenerFor(name, durableQueue(service), () => undefined)),
      });
      await app.close();
      const client = await t.client({ driver });
      await client.emitAsync(subject, 1);
      await client.emitAsync(`${root}.fr.created`, 2);
      const lag = new StanLag({ driver, servers: t.broker.url });
      cleanUpAfterTest(() => lag.close());
      const who = { queueGroup: service, durableName: service };
      expect(await lag.of(subject, who)).toMatchObject({ subject, behind: 1 });
      expect(await lag.of(pattern, who)).toMatchObject({ subject: pattern, behind: 2 });
      const forget = (channel: string) => runCommand(t.broker, 'forget', service, '--yes', '--channel', channel);
      expect(await forget(`${root}.fr.created`)).toMatchObject({ exitCode: 2, err: expect.stringContaining(pattern) });
      expect(await forget(pattern)).toMatchObject({ exitCode: 0 });
      expect(await lag.of(subject, who)).toMatchObject({ subject, behind: 1 });
    });

    it('have their events shown by peek, each with its subject', async () => {
      const { root, driver } = createShopStream();
      const client = await t.client({ driver });
      for (const subject of ['de.created', 'de.paid', 'fr.created'])
        await client.emitAsync(`${root}.${subject}`, subject);
      // Without a consumer, the stream is listed under its own pattern.
      expect((await runCommand(t.broker, 'channels')).out).toContain(`${root}.> `);
      const { out, err } = await runCommand(t.broker, 'peek', `${root}.*.created`, '--json');
      expect(JSON.parse(out), err).toMatchObject([
        { subject: `${root}.de.created`, sequence: 1, data: 'de.created' },
        { subject: `${root}.fr.created`, sequence: 3, data: 'fr.created' },
      ]);
    });

    it('validate each event against the contract of its own subject', async () => {
      const { root, driver } = createShopStream();
      const events = defineEvents({
        [`${root}.de.created`]: payload<{ id: number }>(),
        [`${root}.fr.created`]: payload<{ id: number }>(),
        [`${root}.fr.paid`]: payload<{ sum: number }>(),
      });
      expect(() => events.EventPattern(`${root}.*.sent`)).toThrow(/is not a subject of/);
      const [seen, undecodable] = [[] as string[], [] as string[][]];
      @Controller()
      class Listener {
        @events.EventPattern(`${root}.*.created`, { ...durableQueue('orders'), onUndecodable: 'ack' })
        handle(@Payload() _data: never, @Ctx() context: StanContext) {
          seen.push(context.getSubject());
        }
      }
      const { server } = await t.app({ server: { driver }, controllers: [Listener] });
      server.on('undecodable', ({ subject, error }) => undecodable.push([subject, String(error)]));
      const client = await t.client({ driver });
      for (const country of ['de', 'it', 'fr']) await client.emitAsync(`${root}.${country}.created`, { id: 1 });
      await eventually(() => expect(seen).toEqual([`${root}.de.created`, `${root}.fr.created`]));
      expect(undecodable).toEqual([[`${root}.it.created`, expect.stringContaining("of the handler's contract")]]);
    });

    it('log at the first start that old events exist, without a count that would include other subjects', async () => {
      const { root, driver } = createShopStream();
      const client = await t.client({ driver });
      for (const subject of ['de.created', 'de.paid', 'fr.created', 'de.paid'])
        await client.emitAsync(`${root}.${subject}`, 1);
      const controllers = [listenerFor(`${root}.*.created`, {}, () => undefined)];
      const { log } = await startServiceApp(t.broker, { options: { service: fresh('mail'), driver }, controllers });
      const expected = /from the beginning: the oldest event is from 2/;
      await eventually(() => log.some(({ level, text }) => level === 'log' && expected.test(text)));
    });

    it('are rejected if no single stream covers the pattern, with a list of the existing streams', async () => {
      const { root, driver } = createShopStream();
      const start = () =>
        t.app({
          server: { driver },
          controllers: [listenerFor(`${root}.*.created`, durableQueue('orders'), () => undefined)],
        });
      const undeclared = t.app({ controllers: [listenerFor(`${root}.>`, durableQueue('orders'), () => undefined)] });
      await expect(undeclared).rejects.toThrow(/no stream has all subjects.*declare: \[/);
      const all = jetstream({ declare: [{ name: fresh('all'), subjects: ['>'] }] });
      const handler = listenerFor(`${root}.>`, durableQueue('orders'), () => undefined);
      await expect(t.app({ server: { driver: all }, controllers: [handler] })).rejects.toThrow(/begin with a name/);
      // This subject was published without the list, so it has its own stream.
      await (await t.client()).emitAsync(`${root}.de.created`, 1);
      await expect(start()).rejects.toThrow(new RegExp(`needs one stream.*${root}_2e_de_2e_created`));
      const client = await t.client({ driver });
      for (const subject of ['de.created', 'fr.created'])
        expect(await client.emitAsync(`${root}.${subject}`, 1)).toMatchObject({ attempts: 1 });
    });

    it.each([
      ['their own dead letters', '>', 'dead'],
      ['their own replays', '*.*', 'dead'],
    ])('are rejected if they match %s, which would loop forever', async (_, wildcards, name) => {
      const { root, driver } = createShopStream();
      const options = { ...durableQueue('orders'), maxDeliveries: 1, deadLetter: { subject: `${root}.${name}` } };
      const controllers = [listenerFor(`${root}.${wildcards}`, options, () => undefined)];
      await expect(t.app({ server: { driver }, controllers })).rejects.toMatchObject({ code: 'STAN_INVALID_OPTION' });
    });

    it('do not allow publishing to a pattern', async () => {
      const client = await t.client();
      await expect(client.emitAsync('orders.*', 1)).rejects.toMatchObject({ code: 'STAN_INVALID_SUBJECT' });
    });
  },
  { clock: 'real', needs: ['nack'] },
);
