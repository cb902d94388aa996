import { Controller } from '@nestjs/common';
import { Payload } from '@nestjs/microservices';
import { defineEvents } from 'nestjs-stan';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { listenerFor } from '../../../support/contract.js';
import { startFakeApp } from '../../../support/fake-app.js';
import { eventually } from '../../../support/wait.js';

/** Resolves with the payload that the handler gets. */
async function receive(payload: unknown, { server = {}, subject = 'placed' } = {}) {
  const { promise, resolve } = Promise.withResolvers();
  const { driver } = await startFakeApp({ controllers: [listenerFor(subject, {}, (data) => resolve(data))], server });
  driver.subscriptionOf(subject).deliver({ data: JSON.stringify(payload) });
  return promise;
}

describe("a packet of Nest's NATS transport", () => {
  const data = { card: '4242' };
  const packet = { pattern: 'placed', data };

  it.each([
    ['placed', 'placed'],
    [{ cmd: 'placed' }, '{"cmd":"placed"}'],
    [7, '7'],
  ])('is unwrapped if its pattern %j is its subject', async (pattern, subject) => {
    expect(await receive({ pattern, data }, { subject })).toEqual(data);
  });

  it('is unwrapped before a contract validates it', async () => {
    const shop = defineEvents({ placed: z.object({ card: z.string() }) });
    const received: unknown[] = [];
    @Controller()
    class Listener {
      @shop.EventPattern('placed')
      handle(@Payload() order: { card: string }) {
        received.push(order);
      }
    }
    const { driver } = await startFakeApp({ controllers: [Listener] });
    driver.subscriptionOf('placed').deliver({ data: JSON.stringify(packet) });
    await eventually(() => expect(received).toEqual([data]));
  });

  it('stays whole if a deserializer keeps it', async () => {
    const server = { deserializer: { deserialize: () => ({ pattern: 'placed', data: packet }) } };
    expect(await receive(packet, { server })).toEqual(packet);
  });

  it.each([
    { ...packet, id: '1' },
    { pattern: 'striped', data: 1 },
    { pattern: {}, data: 1 },
    { pattern: 'placed' },
    null,
    'placed',
  ])('is not confused with the payload %j', async (payload) => {
    expect(await receive(payload)).toEqual(payload);
  });
});
