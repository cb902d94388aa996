// @module-tag slow
import { durableQueue, NonRetriableException, outboxEnvelope } from 'nestjs-stan';
import type { StanEmitOptions } from 'nestjs-stan';
import { MemoryEventStore } from 'nestjs-stan/testing';
import { expect, it } from 'vitest';
import { replaySubject } from '../../../lib/core/dead-letters/dead-letter.js';
import { contract, listenerFor } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { ticketVersions } from '../../support/versioned-service.js';
import { eventually } from '../../support/wait.js';

const ticket = (version: number, price = 10, id = 'a') => ({ id, version, price });

contract('the warning of a reused version', (t) => {
  async function start({ mode = 'every', server: serverOptions = {}, handle = () => undefined } = {}) {
    const [updated, deleted, dead] = [fresh('updated'), fresh('deleted'), fresh('dead')];
    const options = { version: { ...ticketVersions, waitMs: 0, mode }, deadLetter: { subject: dead } };
    const run = () => {
      handle();
      count();
    };
    const { server, log } = await t.app({
      controllers: [updated, deleted].map((subject) => listenerFor(subject, options, run)),
      server: { store: new MemoryEventStore(), subscription: durableQueue(fresh('orders')), ...serverOptions },
    });
    let outcomes = 0;
    const count = () => void (outcomes += 1);
    for (const type of ['deliverySkipped', 'parked', 'deadLettered'] as const) server.on(type, count);
    const client = await t.client();
    const untilOutcomes = (expected: number) => eventually(() => outcomes >= expected);
    /** Resolves when the event has run, or was skipped, parked or dead-lettered. */
    const publish = async (data: object, subject = updated, emitOptions?: StanEmitOptions) => {
      const expected = outcomes + 1;
      await client.emitAsync(subject, data, emitOptions);
      await untilOutcomes(expected);
    };
    const warnings = () => log.filter(({ level, text }) => level === 'warn' && text.includes('already had version'));
    return { updated, deleted, dead, publish, untilOutcomes, warnings: () => warnings().map(({ text }) => text) };
  }

  it('names a deletion that has the version of the last update', async () => {
    const { publish, deleted, warnings } = await start();
    await publish(ticket(0));
    await publish(ticket(0), deleted);
    expect(warnings()).toEqual([expect.stringMatching(`"${deleted}" was skipped.* version 0 of ticket "a"`)]);
  });

  it('appears once for other payloads, without their content, and with a short, escaped key', async () => {
    const { publish, warnings } = await start();
    const id = `a\n\u202e${'x'.repeat(150)}`;
    for (const price of [10, 987_654, 987_655]) await publish(ticket(0, price, id));
    expect(warnings()).toEqual([expect.not.stringMatching(/98765|\n|\u202e|x{100}/)]);
  });

  it('appears if an event with that version is parked', async () => {
    const { publish, warnings } = await start();
    await publish(ticket(1));
    await publish(ticket(1));
    expect(warnings()).toEqual([]);
    await publish(ticket(1, 20));
    expect(warnings()).toHaveLength(1);
  });

  it('does not appear for a resend with other headers', async () => {
    const { publish, updated, warnings } = await start();
    for (const id of ['first', 'second']) await publish(ticket(0), updated, { id, headers: { attempt: id } });
    expect(warnings()).toEqual([]);
  });

  it('compares only the subject if the headers are in an envelope', async () => {
    const { publish, updated, deleted, warnings } = await start({ server: { deserializer: outboxEnvelope() } });
    const wrap = (id: string) => ({ id, topic: updated, key: null, headers: {}, createdAt: 1, payload: ticket(0) });
    for (const id of ['first', 'second']) await publish(wrap(id));
    expect(warnings()).toEqual([]);
    await publish(wrap('third'), deleted);
    expect(warnings()).toHaveLength(1);
  });

  it('does not appear for the replay of a dead letter that was also published again', async () => {
    let runs = 0;
    const handle = () => {
      if ((runs += 1) === 1) throw new NonRetriableException('not yet');
    };
    const { publish, dead, untilOutcomes, warnings } = await start({ handle });
    await publish(ticket(0));
    await publish(ticket(0));
    const raw = await t.rawClient();
    await raw.publish(replaySubject(dead), (await raw.readAll(dead, 1))[0]!.getRawData());
    await untilOutcomes(3);
    expect([runs, warnings()]).toEqual([2, []]);
  });

  it("does not appear with mode: 'latest'", async () => {
    const { publish, warnings } = await start({ mode: 'latest' });
    for (const price of [10, 20]) await publish(ticket(3, price));
    expect(warnings()).toEqual([]);
  });
});
