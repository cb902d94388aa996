// @module-tag slow
// @module-tag gate-on-stan
import { durableQueue, parseDeadLetter } from 'nestjs-stan';
import type { LongIntegers, StanSubscriptionOptions } from 'nestjs-stan';
import { MemoryEventStore } from 'nestjs-stan/testing';
import { expect, it } from 'vitest';
import { contract, listenerFor } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { eventually } from '../../support/wait.js';

interface Payment {
  readonly id: number | string;
  readonly version: number;
}

const key = ({ id }: Payment) => String(id);
const inbox = { id: key };
const version = { stream: 'payment', key, version: (payment: Payment) => payment.version, waitMs: 0 };

contract('64-bit ids that are published as JSON numbers', (t) => {
  async function run(options: StanSubscriptionOptions, events: [string, number][], longIntegers?: LongIntegers) {
    const [subject, dead] = [fresh('payment'), fresh('dead')];
    const outcomes: string[] = [];
    const errors: string[] = [];
    const controllers = [
      listenerFor(subject, { ...options, concurrency: 1, deadLetter: { subject: dead } }, ({ id }: Payment) => {
        outcomes.push(`handled ${id}`);
      }),
      listenerFor(dead, {}, (deadLetter: unknown) => {
        errors.push(parseDeadLetter(Buffer.from(JSON.stringify(deadLetter)))!.error.message);
      }),
    ];
    const subscription = durableQueue(fresh('billing'));
    const { server } = await t.app({
      controllers,
      server: { store: new MemoryEventStore(), subscription, longIntegers },
    });
    server.on('deliverySkipped', () => outcomes.push('skipped'));
    server.on('parked', () => outcomes.push('parked'));
    const client = await t.client({ serializer: { serialize: ({ data }) => data } });
    for (const [id, number] of events) await client.emitAsync(subject, `{"id":${id},"version":${number}}`);
    await eventually(() => expect(outcomes.length + errors.length).toBe(events.length));
    return { outcomes, errors };
  }

  const [first, second] = ['1790000000000000001', '1790000000000000002'];

  it('become a dead letter by default', async () => {
    const result = await run({}, [[first, 0]]);
    expect(result).toEqual({ outcomes: [], errors: [expect.stringMatching(/"id" is an integer.*longIntegers/)] });
  });

  it.each([
    ['a duplicate in the inbox', { inbox }, 'inbox.id'],
    ['a stale version', { version }, 'version.key'],
  ])('that are rounded become a dead letter instead of %s', async (_, options, option) => {
    const { outcomes, errors } = await run(
      options,
      [
        [first, 0],
        [second, 0],
      ],
      'number',
    );
    expect(outcomes).toEqual(['handled 1790000000000000000']);
    expect(errors).toEqual([expect.stringMatching(new RegExp(`${option}.*JSON.parse rounds.*longIntegers`))]);
  });

  it('that are rounded are parked, but become a dead letter instead of being merged with another parked event', async () => {
    const { outcomes, errors } = await run(
      { version },
      [
        [first, 5],
        [second, 5],
      ],
      'number',
    );
    expect(outcomes).toEqual(['parked']);
    expect(errors).toEqual([expect.stringContaining('JSON.parse rounds')]);
  });

  it('stay distinct as strings, and true duplicates are skipped', async () => {
    const result = await run(
      { inbox },
      [
        [first, 0],
        [second, 0],
        [first, 0],
      ],
      'string',
    );
    expect(result).toEqual({ outcomes: [`handled ${first}`, `handled ${second}`, 'skipped'], errors: [] });
  });
});
