// @module-tag slow
// @module-tag gate-on-jetstream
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
const wrap = (id: string, topic: string, price = 10) => ({
  id,
  topic,
  key: null,
  headers: {},
  createdAt: 1,
  payload: ticket(0, price),
});

contract('an event that reuses a version', (t) => {
  async function start({ mode = 'every', server: serverOptions = {}, handle = () => undefined } = {}) {
    const [updated, deleted, dead] = [fresh('updated'), fresh('deleted'), fresh('dead')];
    const options = { version: { ...ticketVersions, waitMs: 0, mode }, deadLetter: { subject: dead } };
    const run = () => {
      handle();
      count();
    };
    const { server } = await t.app({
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
    const failures: string[] = [];
    server.on('deadLettered', ({ error }) => failures.push(error.message));
    return { updated, deleted, dead, publish, untilOutcomes, failures };
  }

  it.each(['every', 'latest'])("is a dead letter if it has another subject, with mode: '%s'", async (mode) => {
    const { publish, deleted, failures } = await start({ mode });
    await publish(ticket(0));
    await publish(ticket(0), deleted);
    expect(failures).toEqual([expect.stringMatching(`"${deleted}" has version 0 of ticket "a"`)]);
  });

  it('is a dead letter if it has another payload, with a short, escaped key in the error', async () => {
    const { publish, failures } = await start();
    const id = `a\n\u202e${'x'.repeat(150)}`;
    for (const price of [10, 987_654]) await publish(ticket(0, price, id));
    expect(failures).toEqual([expect.not.stringMatching(/98765|\n|\u202e|x{100}/)]);
  });

  it('is a dead letter if it differs from an earlier version, and skipped if it is a copy of one', async () => {
    const { publish, failures } = await start();
    for (const version of [0, 1, 2, 0, 1]) await publish(ticket(version));
    expect(failures).toEqual([]);
    for (const version of [0, 1]) await publish(ticket(version, 50));
    expect(failures).toHaveLength(2);
  });

  it('is a dead letter if another event with that version is parked', async () => {
    const { publish, failures } = await start();
    await publish(ticket(1));
    await publish(ticket(1));
    expect(failures).toEqual([]);
    await publish(ticket(1, 20));
    expect(failures).toHaveLength(1);
  });

  it('is skipped if it has the same id and another payload', async () => {
    const { publish, updated, failures } = await start({ server: { deserializer: outboxEnvelope() } });
    for (const price of [10, 20]) await publish(wrap('e1', updated, price));
    expect(failures).toEqual([]);
  });

  it('is skipped if the stored digest belongs to another version, or the store has none', async () => {
    class StoreWithoutDigests extends MemoryEventStore {}
    Object.assign(StoreWithoutDigests.prototype, { readDigest: undefined });
    class StoreOfOlderRelease extends MemoryEventStore {
      override readDigest = () => Promise.resolve('0:subject:id:payload:');
    }
    for (const store of [new StoreWithoutDigests(), new StoreOfOlderRelease()]) {
      const { publish, failures } = await start({ server: { store } });
      for (const event of [ticket(0), ticket(1), ticket(1, 20)]) await publish(event);
      expect(failures).toEqual([]);
    }
  });

  it('is skipped if it is a resend with other headers', async () => {
    const { publish, updated, failures } = await start();
    for (const id of ['first', 'second']) await publish(ticket(0), updated, { id, headers: { attempt: id } });
    expect(failures).toEqual([]);
  });

  it('is compared without its envelope', async () => {
    const { publish, updated, deleted, failures } = await start({ server: { deserializer: outboxEnvelope() } });
    for (const id of ['first', 'second']) await publish(wrap(id, updated));
    expect(failures).toEqual([]);
    await publish(wrap('third', deleted), deleted);
    await publish(wrap('fourth', updated, 20));
    expect(failures).toHaveLength(2);
  });

  it('is skipped if it is the replay of a dead letter that was also published again', async () => {
    let runs = 0;
    const handle = () => {
      if ((runs += 1) === 1) throw new NonRetriableException('not yet');
    };
    const { publish, dead, untilOutcomes, failures } = await start({ handle });
    await publish(ticket(0));
    await publish(ticket(0));
    const raw = await t.rawClient();
    await raw.publish(replaySubject(dead), (await raw.readAll(dead, 1))[0]!.getRawData());
    await untilOutcomes(3);
    expect([runs, failures]).toEqual([2, ['not yet']]);
  });

  it("is skipped if it has the same subject, with mode: 'latest'", async () => {
    const { publish, failures } = await start({ mode: 'latest' });
    for (const price of [10, 20]) await publish(ticket(3, price));
    expect(failures).toEqual([]);
  });
});
