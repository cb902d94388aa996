import { StanHealthIndicator } from 'nestjs-stan';
import type { ClientStan, StanOutbox } from 'nestjs-stan';

interface Transaction {
  readonly isOpen: true;
}

declare const outbox: StanOutbox<{ 'order:created': { id: string } }, Transaction>;
declare const untyped: StanOutbox;
declare const client: ClientStan;
declare const tx: Transaction;

await outbox.add(tx, 'order:created', { id: '1' }, { key: '1', delayMs: 5 });
await untyped.add({}, 'anything', 1);
// @ts-expect-error -- not a subject of the map
await outbox.add(tx, 'order:paid', { id: '1' });
// @ts-expect-error -- the payload does not match its subject
await outbox.add(tx, 'order:created', { id: 1 });
// @ts-expect-error -- not the transaction type
await outbox.add({}, 'order:created', { id: '1' });
// @ts-expect-error -- not a subject of the map
await outbox.cancel(tx, 'order:paid', '1');
await outbox.addMany(tx, [{ subject: 'order:created', data: { id: '1' }, options: { key: '1' } }]);
await untyped.addMany({}, [{ subject: 'anything', data: 1 }]);
// @ts-expect-error -- the payload does not match its subject
await outbox.addMany(tx, [{ subject: 'order:created', data: { id: 1 } }]);

new StanHealthIndicator({ client }, { outbox });
