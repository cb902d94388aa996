// STAN keeps some of its state in a buffer until the next event of the channel is stored.
import { durableQueue } from 'nestjs-stan';
import type { Message } from 'node-nats-streaming';
import { expect, it } from 'vitest';
import { listenerFor } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { sqlStoreUrl } from '../support/postgres/server-database.js';
import { connectRawClient } from '../support/raw-client.js';
import { startRealServer } from '../support/real-server.js';
import { startStanApp } from '../support/stan-app.js';
import { eventually } from '../support/wait.js';
import { watchConnection } from './watch.js';

it('[STAN-ACK-12] a killed server redelivers an event that was acked after the last publish', async ({ skip }) => {
  skip(sqlStoreUrl() !== undefined, 'this rule is about the FILE store');
  const server = await startRealServer();
  const [subject, name] = [fresh('orders'), fresh('orders')];
  const readDurable = async () => {
    // With the same client id, the second client immediately gets the pending events of the first.
    const client = await connectRawClient(server, name);
    const options = client.stan.subscriptionOptions().setDurableName(name).setDeliverAllAvailable();
    const received: string[] = [];
    client.stan
      .subscribe(subject, name, options.setManualAckMode(true).setAckWait(30_000))
      .on('message', (message: Message) => {
        received.push(`${message.getSequence()}${message.isRedelivered() ? ' again' : ''}`);
        message.ack();
      });
    return received;
  };
  const pendingCount = async () => {
    const response = await fetch(`${server.monitoringUrl}/streaming/channelsz?channel=${subject}&subs=1`);
    const { subscriptions = [] } = (await response.json()) as { subscriptions?: { pending_count: number }[] };
    return subscriptions.reduce((sum, subscription) => sum + subscription.pending_count, 0);
  };
  const before = await readDurable();
  const publisher = await connectRawClient(server);
  for (const data of ['a', 'b', 'c']) {
    await publisher.publish(subject, data);
    await eventually(async () => expect(await pendingCount()).toBe(0));
  }
  expect(before).toEqual(['1', '2', '3']);
  await server.restart();
  const after = await readDurable();
  await eventually(() => expect(after).toEqual(['3 again']));
});

it('[STAN-DUR-5] a restarted service still receives events after the server is killed', async () => {
  const server = await startRealServer();
  const [subject, handled] = [fresh('orders'), [] as number[]];
  const durable = durableQueue(fresh('orders'));
  const start = () =>
    startStanApp({
      broker: server,
      server: { reconnect: { initialDelayMs: 50, maxDelayMs: 500 } },
      controllers: [listenerFor(subject, durable, (id: number) => void handled.push(id))],
    });
  const publisher = await connectRawClient(server);
  const first = await start();
  await publisher.publish(subject, '1');
  await eventually(() => expect(handled).toEqual([1]));
  await first.close();
  const watch = watchConnection((await start()).server);
  await server.restart();
  await eventually(() => expect(watch.statuses).toEqual(['connected', 'reconnecting', 'connected']));
  const other = await connectRawClient(server);
  await other.publish(subject, '2');
  await eventually(() => expect(handled).toEqual([1, 2]));
});
