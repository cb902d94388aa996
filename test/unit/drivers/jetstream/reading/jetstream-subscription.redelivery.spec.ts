// A queue group member on the embedded JetStream, with a virtual clock.
import { Module } from '@nestjs/common';
import { RetryLaterException, StanModule } from 'nestjs-stan';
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
