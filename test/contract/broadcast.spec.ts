import { broadcast } from 'nestjs-stan';
import { expect, it } from 'vitest';
import { contract, listenerFor } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { eventually } from '../support/wait.js';

contract('a broadcast', (t) => {
  it('gets the events since its app was created, and none from before', async () => {
    const [subject, seen, client] = [fresh('price'), [], await t.client()];
    await client.emitAsync(subject, 'before the app');
    // A broadcast reaches back by the real time that its start has taken, in which a virtual clock stands still.
    await t.pass(t.broker.hasVirtualClock ? 60_000 : 1_000);
    const cache = { provide: 'cache', useValue: { onModuleInit: () => client.emitAsync(subject, 'during the start') } };
    await t.app({
      controllers: [listenerFor(subject, broadcast(), (data) => void seen.push(data))],
      providers: [cache],
    });
    await client.emitAsync(subject, 'after the start');
    await eventually(() => seen.includes('after the start'));
    expect(seen).toEqual(['during the start', 'after the start']);
  });
});
