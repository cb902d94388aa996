// @module-tag slow
import { NonRetriableException, durableQueue } from 'nestjs-stan';
import { expect, it } from 'vitest';
import { runDeadLetters } from '../../../lib/cli/dead-letters/run-dead-letters.js';
import { encodeDeadLetterReference } from '../../../lib/core/dead-letters/dead-letter-parts.js';
import { replaySubject } from '../../../lib/core/dead-letters/dead-letter.js';
import { contract, listenerFor } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { testIo } from '../../support/test-io.js';

/** 1 MB as JSON, and 2 MB once a dead letter has escaped it again. */
const large = '"'.repeat(500_000);

contract('an event near max_payload that fails permanently', (t) => {
  async function startCatalog() {
    const [subject, dead] = [fresh('imported'), fresh('dead')];
    const state = { isBroken: true, handled: [] as boolean[], deadLettered: 0 };
    const handle = (data: string) => {
      if (state.isBroken) throw new NonRetriableException('row 17 has no price');
      state.handled.push(data === large);
    };
    const start = async (handledSubject: string) => {
      const options = { ...durableQueue('catalog'), deadLetter: { subject: dead } };
      return t.app({
        controllers: [listenerFor(handledSubject, options, handle)],
        onServer: (server) => server.on('deadLettered', () => (state.deadLettered += 1)),
      });
    };
    const command = async (...argv: string[]) => {
      const io = testIo({ env: { NATS_URL: t.broker.url, NATS_CLUSTER_ID: t.broker.clusterId, ...t.broker.cliEnv } });
      expect(await runDeadLetters([...argv, '--subject', dead], io), io.err()).toBe(0);
      return io.out();
    };
    const listOpen = async (deadLettered: number) => {
      await t.eventually(() => state.deadLettered === deadLettered);
      return JSON.parse(await command('list', '--json'));
    };
    const app = await start(subject);
    const client = await t.client();
    await client.emitAsync(subject, large);
    return { subject, dead, state, app, client, start, command, listOpen };
  }

  const isLarge = ({ letter }) => letter.payload.data === JSON.stringify(large);

  it('is listed and shown as one dead letter, and can be replayed to its subject', async () => {
    const { state, command, listOpen } = await startCatalog();
    const entries = await listOpen(1);
    expect(entries.map(isLarge)).toEqual([true]);
    expect(isLarge(JSON.parse(await command('show', String(entries[0].sequence), '--json')))).toBe(true);
    state.isBroken = false;
    await command('replay', '--to-subject', '--all');
    await t.eventually(() => expect(state.handled).toEqual([true]));
    expect(await listOpen(1)).toEqual([]);
  });

  it('can be replayed to its handler in a group of two, also after a replay has failed', async () => {
    const { subject, state, start, command, listOpen } = await startCatalog();
    await listOpen(1);
    await start(subject);
    await command('replay', '--all', '--handler');
    expect((await listOpen(2)).map(isLarge)).toEqual([true]);
    state.isBroken = false;
    await command('replay', '--all', '--handler');
    await t.eventually(() => expect(state.handled).toEqual([true]));
  });

  it('returns intact to the dead letters if its handler has been removed', async () => {
    const { app, start, command, listOpen } = await startCatalog();
    await listOpen(1);
    await app.close();
    await start(fresh('other'));
    await command('replay', '--all', '--handler');
    const entries = await listOpen(2);
    expect(entries.map(isLarge)).toEqual([true]);
    expect(entries[0].letter.error.message).toMatch(/has no handler/);
  });

  it('becomes a new dead letter with an explanation, without a run, if its first part is gone', async () => {
    const { dead, state, client, listOpen } = await startCatalog();
    const [{ sequence, letter }] = await listOpen(1);
    state.isBroken = false;
    const reference = encodeDeadLetterReference(letter, sequence, sequence);
    await client.emitAsync(replaySubject(dead), JSON.parse(reference.toString()));
    expect((await listOpen(2))[1].letter.error.message).toMatch(/cannot be read: it has expired/);
    expect(state.handled).toEqual([]);
  });
});
