/**
 * `node fill-and-wait.mjs CHECKOUT DIRECTORY` fills a store with the release in CHECKOUT, prints a line, and keeps the store
 * open until it is killed. There is enough data for checkpoints, so that 2.0.0 has some of it only in a reused log file.
 */
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';

const [, , checkout, directory] = process.argv;
const { LmdbStore } = await import(pathToFileURL(join(checkout, 'dist/lib/broker/index.js')));
const store = new LmdbStore({ directory });
await store.open();
store.saveServer({ clusterId: 'test-cluster' });
const [orders, emptied, deleted] = ['orders', 'emptied', 'deleted', 'unused'].map((name) => store.createChannel(name));
orders.subscriptions.create({
  ...{ id: 1, clientId: '', queueGroup: '', inbox: 'in', ackInbox: 'ack', maxInFlight: 5_000, ackWaitSecs: 30 },
  ...{ durableName: 'billing', lastSent: 0, isDurable: true, isClosed: true },
});
for (let sequence = 1; sequence <= 3_000; sequence += 1) {
  for (const { messages } of [orders, emptied, deleted])
    messages.append(sequence, 2n ** 60n + BigInt(sequence), Buffer.alloc(sequence, sequence));
  orders.subscriptions.addPending(1, sequence);
  if (sequence % 7 !== 0) orders.subscriptions.ackPending(1, sequence);
  if (sequence % 100 === 0) await store.flush();
}
store.deleteChannel('deleted');
await store.flush();
orders.messages.removeThrough(1_234);
emptied.messages.removeThrough(3_000);
await store.flush();
console.log('filled');
process.stdin.resume();
