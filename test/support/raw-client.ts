import type { Message, Stan, Subscription } from 'node-nats-streaming';
import { connect } from 'node-nats-streaming';
import type { TestBroker } from './brokers.js';
import { cleanUpAfterTest } from './cleanup.js';
import { fresh } from './fresh.js';
import { connectRawJetStreamClient } from './jetstream-raw-client.js';
import { eventually } from './wait.js';

/** A plain STAN client, for publishing and reading without the library. */
export interface RawClient {
  readonly clientId: string;
  readonly stan: Stan;
  /** Publishes bytes as they are; resolves with the guid once the server has stored them. */
  publish(subject: string, data: string | Buffer): Promise<string>;
  /** Every stored message of a channel, once there are at least `minCount`. Only on STAN does the array keep growing. */
  readAll(subject: string, minCount?: number): Promise<readonly Message[]>;
  close(): Promise<void>;
}

/** Connects a {@link RawClient} for the running test. */
export async function connectRawClient(
  broker: Pick<TestBroker, 'url' | 'clusterId' | 'driver'> & Partial<Pick<TestBroker, 'facts'>>,
  clientId = fresh('raw'),
): Promise<RawClient> {
  if (broker.driver !== undefined) return connectRawJetStreamClient(broker.url, clientId);
  const stan = connect(broker.clusterId, clientId, {
    url: broker.url,
    reconnect: false,
    waitOnFirstConnect: false,
  });
  await new Promise<void>((resolve, reject) => {
    stan.once('connect', () => resolve());
    stan.on('error', reject);
  });
  let closing: Promise<void> | undefined;
  const close = () =>
    (closing ??= new Promise<void>((resolve) => {
      stan.once('close', resolve);
      stan.once('connection_lost', resolve);
      stan.close();
    }));
  cleanUpAfterTest(() => {
    // Not stan.close(), which waits for a broker that may be gone by now; and nc.close() alone leaves the ping timer running.
    const { nc, cleanupOnClose } = stan as unknown as { nc?: { close(): void }; cleanupOnClose(): void };
    cleanupOnClose.call(stan);
    nc?.close();
  });
  return {
    clientId,
    stan,
    close,
    publish: (subject, data) =>
      new Promise((resolve, reject) =>
        stan.publish(subject, data, (error, guid) => (error ? reject(error) : resolve(guid))),
      ),
    readAll: async (subject, minCount = 0) => {
      const storedCount = Math.max(minCount, (await broker.facts?.storedCount(subject)) ?? 0);
      const messages: Message[] = [];
      const subscription: Subscription = stan.subscribe(subject, stan.subscriptionOptions().setDeliverAllAvailable());
      subscription.on('message', (message: Message) => void messages.push(message));
      await new Promise((resolve, reject) => {
        subscription.on('error', reject);
        subscription.on('timeout', reject);
        subscription.on('ready', resolve);
      });
      // STAN confirms a subscription before it sends the stored messages.
      // A SQL store on a busy machine sends little more than one message per millisecond.
      const timeoutMs = 60_000 + storedCount;
      await eventually(() => messages.length >= storedCount, { what: 'the stored messages', timeoutMs });
      return messages;
    },
  };
}
