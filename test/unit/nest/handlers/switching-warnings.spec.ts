import { Controller } from '@nestjs/common';
import { defineEvents } from 'nestjs-stan';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { listenerFor } from '../../../support/contract.js';
import { startFakeApp } from '../../../support/fake-app.js';
import { eventually } from '../../../support/wait.js';

/** Delivers the payload twice, and resolves once both events are handled. */
async function handleTwice(handle, { server = {}, payload = {}, subject = 'placed' } = {}) {
  const app = await startFakeApp({ controllers: [listenerFor(subject, {}, handle)], server });
  let handled = 0;
  app.server.on('handled', () => (handled += 1));
  const data = JSON.stringify(payload);
  app.driver.subscriptionOf(subject).deliver({ data });
  app.driver.subscriptionOf(subject).deliver({ data });
  await eventually(() => handled === 2);
  return app;
}

describe("a packet of Nest's NATS transport", () => {
  const packet = { pattern: 'placed', data: { card: 'secret' } };
  const warning = expect.stringMatching(/^Listener.handle: an event of .* is a packet .* deserializer/);

  it('reaches the handler unchanged, and is logged once without its data', async () => {
    const received = [];
    const { warnings } = await handleTwice((data) => void received.push(data), { payload: packet });
    expect([received, warnings()]).toEqual([[packet, packet], [warning]]);
    expect(warnings()[0]).not.toMatch(/card|secret/);
  });

  it('is logged if its pattern is an object', async () => {
    const setup = { subject: '{"cmd":"placed"}', payload: { ...packet, pattern: { cmd: 'placed' } } };
    expect((await handleTwice(() => undefined, setup)).warnings()).toEqual([warning]);
  });

  it('is logged although a contract rejects it', async () => {
    const shop = defineEvents({ placed: z.object({ card: z.string() }) });
    @Controller()
    class Listener {
      @shop.EventPattern('placed')
      handle() {
        return undefined;
      }
    }
    const { driver, warnings } = await startFakeApp({ controllers: [Listener] });
    driver.subscriptionOf('placed').deliver({ data: JSON.stringify(packet) });
    await eventually(() => expect(warnings()).toContainEqual(warning));
  });

  it('is not logged if a deserializer is set, even one that keeps the packet', async () => {
    const server = { deserializer: { deserialize: () => ({ pattern: 'placed', data: packet }) } };
    expect((await handleTwice(() => undefined, { payload: packet, server })).warnings()).toEqual([]);
  });

  it.each([{ pattern: 'striped', data: 1 }, { pattern: {}, data: 1 }, { pattern: 'placed' }, null, 'placed'])(
    'is not confused with the payload %j',
    async (payload) => {
      expect((await handleTwice(() => undefined, { payload })).warnings()).toEqual([]);
    },
  );
});
