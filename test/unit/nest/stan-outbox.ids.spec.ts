// @module-tag slow
import { Controller, Inject, Module } from '@nestjs/common';
import { StanEventPattern, StanModule, StanOutbox, StanTransaction } from 'nestjs-stan';
import { MemoryEventStore, StanTestHarness } from 'nestjs-stan/testing';
import { expect, it } from 'vitest';
import { ticketVersions } from '../../support/versioned-service.js';

/** Handles two events with an empty store and broker, and returns the ids that downstream handlers get. */
async function run(options: object, service = 'orders'): Promise<string[]> {
  const added: string[] = [];
  @Controller()
  class Orders {
    constructor(@Inject(StanOutbox) private readonly outbox: StanOutbox) {}

    @StanEventPattern('placed', options)
    async placed(@StanTransaction() tx: unknown) {
      const events = ['pen', 'pen', 'ink'].map((data) => ({ subject: 'due', data }));
      const ids = await this.outbox.addMany(tx, events);
      ids.push(await this.outbox.add(tx, 'due', 'pen', { delayMs: 1_000 }));
      added.push(...ids.map(({ id }) => id));
      expect(await this.outbox.add(tx, 'other', 'pen', { id: 'own' })).toEqual({ id: 'own' });
    }
  }
  const store = new MemoryEventStore();
  @Module({ imports: [StanModule.forRoot({ service, store, outbox: true })], controllers: [Orders] })
  class AppModule {}
  const harness = await StanTestHarness.start({ module: AppModule, timeoutMs: 20_000 });
  try {
    for (const version of [0, 1]) await harness.emit('placed', { id: 'a', version }, { id: `e${version}` });
    await harness.advance('2s');
    expect(
      harness
        .facts('emitted', 'due')
        .map(({ headers }) => headers.get('id'))
        .sort(),
    ).toEqual(added.sort());
    return added;
  } finally {
    await harness.close();
  }
}

it.each([{ inbox: { id: 'header' } }, { version: ticketVersions }])(
  'the outbox events of a handler with %j get distinct UUIDs, which a rerun repeats',
  async (options) => {
    const ids = await run(options);
    expect(new Set(ids).size).toBe(8);
    for (const id of ids) expect(id).toMatch(/^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/);
    expect(await run(options)).toEqual(ids);
    expect(new Set([...ids, ...(await run(options, 'billing'))]).size).toBe(16);
  },
);
