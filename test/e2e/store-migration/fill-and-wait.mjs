/** `node fill-and-wait.mjs DIRECTORY` fills a store, prints a line, and keeps the store open until it is killed. */
import { FileStore } from 'nestjs-stan/broker';

const [, , directory] = process.argv;
const store = new FileStore({ directory });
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
