// @module-tag slow
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { defineEvents, StanModule } from 'nestjs-stan';
import { createAsyncApiDocument } from 'nestjs-stan/asyncapi';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { runDeadLetters } from '../../../lib/cli/dead-letters/run-dead-letters.js';
import type { DeadLetter } from '../../../lib/core/dead-letters/dead-letter.js';
import { encodePayload, replaySubject } from '../../../lib/core/dead-letters/dead-letter.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import type { Contract } from '../../support/contract.js';
import { contract } from '../../support/contract.js';
import { createDeadLetterBytes } from '../../support/dead-letters.js';
import { fresh } from '../../support/fresh.js';
import type { RawClient } from '../../support/raw-client.js';
import { testIo } from '../../support/test-io.js';

interface ListedEntry {
  readonly sequence: number;
  readonly state: string;
  readonly ageMs: number;
  readonly done?: { readonly to?: string; readonly by: string };
  readonly letter?: DeadLetter;
  readonly unreadable?: string;
}

contract('the dead-letters command', (t) => {
  describe('list', () => {
    it('reports an empty list, also for an unused subject, for which JetStream says so and creates no stream', async () => {
      const dead = fresh('dead');
      const result = await run(t, ['list', '--subject', dead]);
      const isAsked = t.broker.driver !== undefined;
      expect(result).toMatchObject({ exitCode: isAsked ? 1 : 0, out: '' });
      expect(result.err).toContain(isAsked ? `the server has no channel "${dead}"` : '0 open, 0 done');
      if (isAsked) expect(await t.broker.facts.channel(dead)).toBeUndefined();
    });

    it('shows each dead letter with its sequence, age, event, service, handler, tries and cause', async () => {
      const { dead, event } = await seedDeadLetters(t, 2);
      const { out, err } = await run(t, ['list', '--subject', dead], { inMs: 90_000 });
      const lines = out.trimEnd().split('\n');
      expect(lines[0]).toMatch(/^SEQ +AGE +STATE +EVENT +SERVICE +HANDLER +TRIES +CAUSE$/);
      expect(lines[1]).toMatch(/^1 +1m \d+s +open +\S+ #1 +orders +Tickets\.created +5 +TypeError: price is missing$/);
      expect(lines[1]).toContain(event);
      expect(lines).toHaveLength(3);
      expect(err).toContain('2 open, 0 done');
    });

    it('shows a message that is not a dead letter, and continues after it', async () => {
      const { dead, client } = await seedDeadLetters(t, 1);
      await client.publish(dead, 'not \u001b[31mours');
      await client.publish(dead, createDeadLetterBytes({ sequence: 3 }));
      const entries = await list(t, dead);
      expect(entries.map(({ letter }) => letter?.sequence)).toEqual([1, undefined, 3]);
      expect(Buffer.from(entries[1]?.unreadable ?? '', 'base64').toString()).toContain('ours');
      expect((await run(t, ['list', '--subject', dead])).out).not.toContain('\u001b');
    });

    const selections = { list: [], show: ['1'], replay: ['--all'], drop: ['--all'] };
    for (const [command, selection] of Object.entries(selections)) {
      const title = `with --monitoring, rejects an unused subject and creates no channel: ${command}`;
      t.only('stanMonitoring', title, async () => {
        const typo = fresh('tpyo');
        const monitoring = ['--monitoring', t.broker.monitoringUrl];
        const result = await run(t, [command, ...selection, '--subject', typo, ...monitoring]);
        expect(result).toMatchObject({ exitCode: 1, out: '' });
        expect(result.err).toContain(`the server has no channel "${typo}"`);
        expect(await t.broker.facts.channel(typo)).toBeUndefined();
      });
    }

    it('queries the monitoring port only on STAN', async () => {
      const { dead } = await seedDeadLetters(t, 1);
      expect(await list(t, dead, '--monitoring', t.broker.monitoringUrl)).toHaveLength(1);
    });

    it('reads more dead letters than the server delivers in one window', async () => {
      const { dead } = await seedDeadLetters(t, 2_500);
      expect((await list(t, dead)).map(({ sequence }) => sequence)).toEqual(
        Array.from({ length: 2_500 }, (_, i) => i + 1),
      );
    });
  });

  describe('show', () => {
    it('prints the payload, stack and metadata of a dead letter', async () => {
      const { dead } = await seedDeadLetters(t, 2);
      const { out } = await run(t, ['show', '2', '--subject', dead]);
      for (const part of ['{"id":2}', 'at Tickets.created', 'orders-0', 'deliveries', '5']) expect(out).toContain(part);
      const json = JSON.parse((await run(t, ['show', '2', '--subject', dead, '--json'])).out) as ListedEntry;
      expect(json).toMatchObject({ sequence: 2, state: 'open', letter: { sequence: 2, service: 'orders' } });
    });

    it('reads the state from later markers, unless --no-state is given', async () => {
      const { dead } = await seedDeadLetters(t, 2);
      await run(t, ['drop', '1', '--subject', dead]);
      const show = async (...args: string[]) =>
        JSON.parse((await run(t, ['show', '1', '--subject', dead, '--json', ...args])).out);
      expect(await show()).toMatchObject({ state: 'dropped' });
      expect(Object.keys(await show('--no-state'))).toEqual(['queue', 'sequence', 'storedAt', 'ageMs', 'letter']);
      expect((await run(t, ['show', '3', '--subject', dead])).err).toContain('there is no dead letter 3');
    });

    it('fails for an unknown sequence', async () => {
      const { dead } = await seedDeadLetters(t, 1);
      expect(await run(t, ['show', '7', '--subject', dead])).toMatchObject({ exitCode: 1, out: '' });
    });
  });

  describe('replay', () => {
    it('with --to-subject, sends the original bytes to the original subject, in order, and marks them as done', async () => {
      const { dead, event, client } = await seedDeadLetters(t, 3);
      const { exitCode, out } = await run(t, ['replay', '--to-subject', '3', '1', '--subject', dead]);
      expect(exitCode).toBe(0);
      expect(out).toBe(`dead letter 1 replayed to ${event} (8 bytes)\ndead letter 3 replayed to ${event} (8 bytes)\n`);
      expect(await readMessages(client, event, 2)).toEqual(['{"id":1}', '{"id":3}']);
      expect((await list(t, dead)).map(({ sequence }) => sequence)).toEqual([2]);
      const all = await list(t, dead, '--all');
      expect(all.map(({ state }) => state)).toEqual(['replayed', 'open', 'replayed']);
      expect(all[0]?.done).toMatchObject({ to: event, by: expect.stringContaining('@') as string });
    });

    it('preserves binary payloads', async () => {
      const { dead, event, client } = await seedDeadLetters(t, 0);
      const bytes = Buffer.from([0, 255, 128]);
      await client.publish(dead, createDeadLetterBytes({ subject: event, payload: encodePayload(bytes) }));
      await run(t, ['replay', '--to-subject', '1', '--subject', dead]);
      const stored = await client.readAll(event, 1);
      expect(stored).toHaveLength(1);
      expect(stored[0]?.getRawData()).toEqual(bytes);
    });

    it("by default, sends the whole dead letter to the service's replay subject and nothing to the event subject", async () => {
      const { dead, event, client } = await seedDeadLetters(t, 1);
      await run(t, ['replay', '--all', '--subject', dead]);
      const [replayed] = await readMessages(client, replaySubject(dead), 1);
      expect(JSON.parse(replayed ?? '')).toMatchObject({
        subject: event,
        handler: 'Tickets.created',
        service: 'orders',
      });
      await client.publish(event, 'sentinel');
      expect(await readMessages(client, event, 1)).toEqual(['sentinel']);
      expect(await list(t, dead)).toEqual([]);
    });

    it('with --dry-run, prints the plan and changes nothing', async () => {
      const { dead, event, client } = await seedDeadLetters(t, 2);
      const { out } = await run(t, ['replay', '--to-subject', '--all', '--dry-run', '--subject', dead]);
      expect(out).toContain(`dead letter 1 would be replayed to ${event}`);
      await client.publish(event, 'sentinel');
      expect(await readMessages(client, event, 1)).toEqual(['sentinel']);
      expect(await list(t, dead)).toHaveLength(2);
    });

    it.each([
      ['list'],
      ['list', '--json'],
      ['show', '1'],
      ['show', '1', '--json'],
      ['replay', '--to-subject', '1', '--dry-run'],
      ['replay', '--to-subject', '1'],
    ])('escapes terminal control characters and line breaks from an event: %s %s', async (...command) => {
      const hostile = 'a\u001b[2J\u009b31m\u202e\r\nSEQ forged';
      const dead = fresh('dead');
      const client = await t.rawClient();
      const error = { name: hostile, message: hostile, stack: `${hostile}\n    at Tickets.created` };
      const payload = encodePayload(Buffer.from(hostile.replace('\n', '')));
      const metadata = { subject: fresh('ticket'), service: hostile, handler: hostile, clientId: hostile };
      await client.publish(
        dead,
        createDeadLetterBytes({ ...metadata, error, payload, headers: { id: 'a\u009b31m\u202e' } }),
      );
      const { out, err } = await run(t, [...command, '--subject', dead]);
      const printed = out + err;
      // eslint-disable-next-line no-control-regex -- control characters are what it looks for
      expect(printed).not.toMatch(/[\u0000-\u0009\u000b-\u001f\u007f-\u009f\u202e]/);
      expect(printed.split('\n').filter((line) => line.startsWith('SEQ forged'))).toEqual([]);
      if (command.includes('--json')) expect(JSON.stringify(JSON.parse(out))).toContain(JSON.stringify(hostile));
    });

    it('replays only the open dead letters in a range', async () => {
      const { dead, event, client } = await seedDeadLetters(t, 5);
      await run(t, ['drop', '3', '--subject', dead]);
      await run(t, ['replay', '--to-subject', '--from', '2', '--to', '4', '--subject', dead]);
      expect(await readMessages(client, event, 2)).toEqual(['{"id":2}', '{"id":4}']);
      expect((await list(t, dead)).map(({ sequence }) => sequence)).toEqual([1, 5]);
    });

    it('replays a finished dead letter only on explicit request', async () => {
      const { dead, event, client } = await seedDeadLetters(t, 1);
      await run(t, ['replay', '--to-subject', '1', '--subject', dead]);
      const second = await run(t, ['replay', '--to-subject', '1', '--subject', dead]);
      expect(second.exitCode).toBe(1);
      expect(second.err).toMatch(/1 was replayed at .* by .*--again/);
      await run(t, ['replay', '--to-subject', '1', '--again', '--subject', dead]);
      expect(await readMessages(client, event, 2)).toEqual(['{"id":1}', '{"id":1}']);
    });

    it('rejects an unsendable dead letter before sending anything', async () => {
      const { dead, event, client } = await seedDeadLetters(t, 1);
      await client.publish(dead, 'not ours');
      expect(await run(t, ['replay', '--to-subject', '--all', '--subject', dead])).toMatchObject({ exitCode: 1 });
      await client.publish(event, 'sentinel');
      expect(await readMessages(client, event, 1)).toEqual(['sentinel']);
    });

    it('sends each event once when two users replay everything concurrently', async () => {
      const { dead, event, client } = await seedDeadLetters(t, 100);
      const replay = ['replay', '--to-subject', '--all', '--subject', dead, '--timeout', '2000'];
      const both = await Promise.all([run(t, replay), run(t, replay)]);
      // The second command is either rejected, or starts after the first and finds nothing to do.
      expect(both.map(({ exitCode }) => exitCode)).toContain(0);
      await client.publish(event, 'sentinel');
      expect((await readMessages(client, event, 101)).at(-1)).toBe('sentinel');
      expect(await list(t, dead)).toEqual([]);
      // The lock is released when the command ends.
      expect(await run(t, replay)).toMatchObject({ exitCode: 0 });
    });

    it('with --edit, sends the edited payload and keeps the original', async () => {
      const { dead, event, client } = await seedDeadLetters(t, 2);
      const edit = (editor: string, ...more: string[]) =>
        run(t, ['replay', '--to-subject', '1', '--edit', '--subject', dead, ...more], { env: { EDITOR: editor } });
      expect((await edit('true')).err).toContain('nothing was changed');
      expect((await edit('sed -i s/:/=/')).err).toContain('not valid JSON');
      expect(await edit('sed -i s/1/41/')).toMatchObject({ exitCode: 0 });
      expect(await readMessages(client, event, 1)).toEqual(['{"id":41}']);
      const [done] = await list(t, dead, '--all');
      expect(done?.done).toMatchObject({ isEdited: true, by: expect.stringContaining('@') as string });
      expect(done?.letter?.payload.data).toBe('{"id":1}');
    });

    it('with --contract sends only an edited payload that fits the AsyncAPI document', async () => {
      const { dead, event, client } = await seedDeadLetters(t, 1);
      const folder = mkdtempSync(join(tmpdir(), 'nestjs-stan-contract-'));
      cleanUpAfterTest(() => rmSync(folder, { recursive: true, force: true }));
      const writeContract = async (subject: string) => {
        const events = defineEvents({ [subject]: z.object({ id: z.number().max(41) }) });
        class Shop {
          readonly name = 'shop';
        }
        Module({ imports: [StanModule.registerAsync({ contract: events, useFactory: () => ({}) })] })(Shop);
        const app = await NestFactory.createApplicationContext(Shop, { preview: true, logger: false });
        const document = await createAsyncApiDocument(app, { info: { title: 'shop', version: '1.0.0' } });
        const file = join(folder, 'events.json');
        writeFileSync(file, JSON.stringify(document));
        return file;
      };
      const edit = (editor: string, file: string) =>
        run(t, ['replay', '--to-subject', '1', '--edit', '--subject', dead, '--contract', file], {
          env: { EDITOR: editor },
        });
      expect((await edit('sed -i s/1/42/', await writeContract(event))).err).toMatch(
        /does not match .*payload\/id must be <= 41.*nothing was sent/,
      );
      expect((await edit('false', await writeContract('output'))).err).toContain(
        `does not describe the events of "${event}"`,
      );
      expect(await edit('sed -i s/1/41/', await writeContract(event))).toMatchObject({ exitCode: 0 });
      expect(await readMessages(client, event, 1)).toEqual(['{"id":41}']);
    });

    it('can be printed as JSON', async () => {
      const { dead, event } = await seedDeadLetters(t, 1);
      const { out } = await run(t, ['replay', '--to-subject', '1', '--json', '--subject', dead]);
      expect(JSON.parse(out)).toEqual({
        dryRun: false,
        steps: [{ queue: dead, sequence: 1, action: 'replayed', to: event }],
      });
    });
  });

  describe('drop', () => {
    it('marks the dead letter as done and sends nothing', async () => {
      const { dead, event, client } = await seedDeadLetters(t, 2);
      await client.publish(dead, 'not ours');
      expect(await run(t, ['drop', '1', '3', '--subject', dead])).toMatchObject({
        exitCode: 0,
        out: 'dead letter 1 dropped\ndead letter 3 dropped\n',
      });
      expect((await list(t, dead)).map(({ sequence }) => sequence)).toEqual([2]);
      await client.publish(event, 'sentinel');
      expect(await readMessages(client, event, 1)).toEqual(['sentinel']);
    });
  });

  describe('concurrent use', () => {
    t.only('clientIdIsExclusive', 'rejects a second command while the first is running', async () => {
      const { dead } = await seedDeadLetters(t, 1);
      const first = await t.rawClient(`nestjs-stan-dead-letters-${dead.replace(/[^a-zA-Z0-9_-]/g, '_')}`);
      const second = await run(t, ['drop', '1', '--subject', dead, '--timeout', '1000']);
      expect(second.exitCode).toBe(1);
      expect(second.err).toMatch(/error: another command is changing the dead letters/);
      expect(second.err).not.toMatch(/clientId of its own/);
      await first.close();
      expect(await run(t, ['drop', '1', '--subject', dead])).toMatchObject({ exitCode: 0 });
    });
  });
});

async function run(t: Contract, argv: readonly string[], { inMs = 0, columns = 120, env = {} } = {}) {
  const io = testIo({
    env: { NATS_URL: t.broker.url, NATS_CLUSTER_ID: t.broker.clusterId, ...t.broker.cliEnv, ...env },
    now: new Date(Date.now() + inMs),
    columns,
  });
  const exitCode = await runDeadLetters(argv, io);
  return { exitCode, out: io.out(), err: io.err() };
}

async function list(t: Contract, dead: string, ...more: string[]): Promise<ListedEntry[]> {
  const { exitCode, out, err } = await run(t, ['list', '--json', '--subject', dead, ...more]);
  expect(exitCode, err).toBe(0);
  return JSON.parse(out) as ListedEntry[];
}

/** Fills a service's dead-letter subject with dead letters of one event subject. */
async function seedDeadLetters(t: Contract, count: number) {
  const dead = fresh('dead');
  const event = fresh('ticket');
  const client = await t.rawClient();
  for (let sequence = 1; sequence <= count; sequence += 1) {
    await client.publish(
      dead,
      createDeadLetterBytes({ subject: event, sequence, payload: encodePayload(Buffer.from(`{"id":${sequence}}`)) }),
    );
  }
  return { dead, event, client };
}

/** Waits for the first messages of a channel and returns them. */
async function readMessages(client: RawClient, subject: string, count: number): Promise<string[]> {
  const messages = await client.readAll(subject, count);
  return messages.map((message) => message.getRawData().toString('utf8'));
}
