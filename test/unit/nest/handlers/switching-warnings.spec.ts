import { once } from 'node:events';
import { runInNewContext } from 'node:vm';
import { Controller } from '@nestjs/common';
import { RpcException } from '@nestjs/microservices';
import { defineEvents, NonRetriableException, RetryLaterException } from 'nestjs-stan';
import type { StanContext } from 'nestjs-stan';
import { MemoryEventStore } from 'nestjs-stan/testing';
import { of } from 'rxjs';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { listenerFor } from '../../../support/contract.js';
import { startFakeApp } from '../../../support/fake-app.js';
import { eventually } from '../../../support/wait.js';

/** Delivers the payload twice, and resolves once both events are handled. */
async function handleTwice(handle, { options = {}, server = {}, payload = {}, subject = 'placed' } = {}) {
  const app = await startFakeApp({ controllers: [listenerFor(subject, options, handle)], server });
  let handled = 0;
  app.server.on('handled', () => (handled += 1));
  const data = JSON.stringify(payload);
  app.driver.subscriptionOf(subject).deliver({ data });
  app.driver.subscriptionOf(subject).deliver({ data });
  await eventually(() => handled === 2);
  return app;
}

describe('a call of context.ack()', () => {
  const ack = (_data, context: StanContext) => context.ack();
  const warning = expect.stringMatching(/^Listener.handle calls context.ack\(\).*set ackMode: 'manual'/);

  it('is logged once if no ackMode is set', async () => {
    expect((await handleTwice(ack)).warnings()).toEqual([warning]);
  });

  it('is logged if it comes after the transport has acked the event', async () => {
    const contexts: StanContext[] = [];
    const { warnings } = await handleTwice((_data, context) => void contexts.push(context));
    expect([contexts[0].isSettled(), warnings()]).toEqual([true, []]);
    contexts[0].ack();
    expect(warnings()).toEqual([warning]);
  });

  it('is logged for each handler', async () => {
    const subjects = ['placed', 'paid'];
    const controllers = subjects.map((value) => Object.defineProperty(listenerFor(value, {}, ack), 'name', { value }));
    const { driver, warnings } = await startFakeApp({ controllers });
    for (const subject of subjects) driver.subscriptionOf(subject).deliver({ data: '{}' });
    await eventually(() => expect(warnings().map((text) => text.split('.')[0])).toEqual(subjects));
  });

  it.each(['afterHandler', 'manual', 'onDelivery'])('is not logged with an explicit ackMode %s', async (ackMode) => {
    expect((await handleTwice(ack, { options: { ackMode } })).warnings()).toEqual([]);
    expect((await handleTwice(ack, { server: { subscription: { ackMode } } })).warnings()).toEqual([]);
  });

  it('is not logged after a timeout, when it decides the outcome', async () => {
    const ackOnAbort = (_data, context: StanContext) => once(context.signal, 'abort').then(() => context.ack());
    expect((await handleTwice(ackOnAbort, { options: { timeoutMs: 1 } })).warnings()).toEqual([]);
  });

  it('is logged with other advice if an inbox excludes manual acks', async () => {
    const setup = { options: { inbox: { id: 'delivery' } }, server: { store: new MemoryEventStore() } };
    expect((await handleTwice(ack, setup)).warnings()).toEqual([expect.stringContaining('remove the call')]);
  });
});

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

it.each([
  ['a RetryLaterException', () => new RetryLaterException(1_000)],
  ['a promise of a RetryLaterException', () => Promise.resolve(new RetryLaterException(1_000))],
  ['an observable of a NonRetriableException', () => of(new NonRetriableException('secret'))],
  ['an RpcException', () => new RpcException('secret')],
  ['a renamed Error', () => Object.assign(new Error('secret'), { name: 'secret' })],
  ["another realm's TypeError", () => runInNewContext('new TypeError("secret")')],
  ['a classless Error', () => Object.setPrototypeOf(new Error('secret'), null)],
])('a handler that returns %s succeeds, with one warning that names only the class', async (name, handle) => {
  const { warnings } = await handleTwice(handle);
  expect(warnings()).toEqual([
    expect.stringMatching(`^Listener.handle returned an error \\(${name.split(' ').at(-1)}\\).*throw`),
  ]);
  expect(warnings()[0]).not.toContain('secret');
});

it('a handler that returns a result with an error in it gets no warning', async () => {
  const { warnings } = await handleTwice(() => ({ name: 'Error', message: 'no', error: new Error('no') }));
  expect(warnings()).toEqual([]);
});
