// A queue group member on the embedded JetStream, with a virtual clock.
import { Module } from '@nestjs/common';
import { RetryLaterException, ServerStan, StanModule } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { StanTestHarness } from 'nestjs-stan/testing';
import { connect } from '@nats-io/transport-node';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../../../support/cleanup.js';
import { listenerFor } from '../../../../support/contract.js';
import { eventually } from '../../../../support/wait.js';

it('sends no in-progress ack after the delayed nak of an event that begins a throttle', async () => {
  const tooManyRequests = () => Promise.reject(new RetryLaterException(120_000, 'status 429', { throttle: true }));
  @Module({
    imports: [StanModule.forRoot({ service: 'mail', driver: jetstream() })],
    controllers: [listenerFor('placed', {}, tooManyRequests)],
  })
  class MailModule {}
  const harness = await StanTestHarness.start({ module: MailModule, broker: 'jetstream' });
  cleanUpAfterTest(() => harness.close());
  const connection = await connect({ servers: harness.broker.url });
  cleanUpAfterTest(() => connection.close());
  const responses: string[] = [];
  connection.subscribe('$JS.ACK.placed.>', { callback: (_, message) => void responses.push(message.string()) });
  await connection.flush();

  await harness.emit('placed', 1);
  await eventually(() => expect(responses).toContainEqual(expect.stringMatching(/^-NAK/)));
  await harness.advance('1s');
  await connection.flush();
  expect(responses.at(-1)).toBe('-NAK {"delay":120000000000}');
});

it('recovers an event of a lane that was lost in transit at a pause, before later events', async () => {
  const handled: number[] = [];
  @Module({
    imports: [StanModule.forRoot({ service: 'search', driver: jetstream() })],
    controllers: [
      listenerFor('updated', { lane: () => 'a', singleActive: false }, (price: number) => void handled.push(price)),
    ],
  })
  class SearchModule {}
  const harness = await StanTestHarness.start({ module: SearchModule, broker: { jetstream: true, clock: 'real' } });
  cleanUpAfterTest(() => harness.close());
  const connection = await connect({ servers: harness.broker.url });
  cleanUpAfterTest(() => connection.close());
  const server = harness.app.get(ServerStan);
  const { consumers } = (await connection.request('$JS.API.CONSUMER.NAMES.updated')).json<{ consumers: string[] }>();

  for (const price of [1, 3]) {
    await server.pause({ subject: 'updated' });
    await harness.emit('updated', price);
    await harness.emit('updated', price + 1);
    // To the server, this looks like a delivery to an inbox that has just closed on another node.
    await connection.request(`$JS.API.CONSUMER.MSG.NEXT.updated.${consumers[0]}`, '{"batch":1}', {
      noMux: true,
      timeout: 10_000,
    });
    await server.resume({ subject: 'updated' });
    await eventually(() => expect(handled).toContain(price + 1));
  }
  expect(handled).toEqual([1, 2, 3, 4]);
});
