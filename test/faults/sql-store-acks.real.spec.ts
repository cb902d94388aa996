import type { Message } from 'node-nats-streaming';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { ServerDatabase } from '../support/postgres/server-database.js';
import { usePostgres } from '../support/postgres/use-postgres.js';
import { connectRawClient } from '../support/raw-client.js';
import { startRealServer } from '../support/real-server.js';
import { eventually } from '../support/wait.js';

const postgres = usePostgres();

it.each([
  ['forgets the acks behind an unacked event', [], 5],
  ['keeps those acks with --sql_no_caching', ['--sql_no_caching'], 3],
])('[STAN-SQL-4] a restart of the SQL store %s', async (_, flags, pendingAfterRestart) => {
  const database = await ServerDatabase.create(postgres.url);
  cleanUpAfterTest(() => database.drop());
  const server = await startRealServer({ store: 'given', args: [...database.flags, ...flags] });
  const countPending = async () => {
    const response = await fetch(`${server.monitoringUrl}/streaming/channelsz?channel=orders&subs=1`);
    return (await response.json()).subscriptions[0].pending_count;
  };
  const client = await connectRawClient(server);
  for (let count = 0; count < 5; count += 1) await client.publish('orders', '{}');

  const options = client.stan.subscriptionOptions().setDurableName('billing').setDeliverAllAvailable();
  const received: Message[] = [];
  client.stan
    .subscribe('orders', options.setManualAckMode(true).setMaxInFlight(3).setAckWait(600_000))
    .on('message', (message: Message) => received.push(message));
  const waitUntilStored = async (count: number) => {
    await eventually(() => received.length === count);
    // The server flushes a channel's subscriptions before it acks a publish.
    await client.publish('orders', '{}');
  };
  await waitUntilStored(3);
  for (const message of received.slice(0, 2)) message.ack();
  await waitUntilStored(5);
  for (const message of received.slice(3, 5)) message.ack();
  await waitUntilStored(7);
  await client.close();
  expect(await countPending()).toBe(3);

  await server.stop();
  await server.start();
  expect(await countPending()).toBe(pendingAfterRestart);
});
