import { firstValueFrom, map } from 'rxjs';
import { describe, expect, it } from 'vitest';
import { EmittedEvent } from '../../../../lib/nest/client/emitted-event.js';
import { nextTurn } from '../../../support/wait.js';

const receipt = { guid: 'g', subject: 'a', attempts: 1 };

function make() {
  const unhandled: Error[] = [];
  return { event: new EmittedEvent((error) => unhandled.push(error)), unhandled };
}

describe('an emitted event', () => {
  it('reports a failure when its only subscriber has already unsubscribed', () => {
    const { event, unhandled } = make();
    event.subscribe({ error: () => undefined }).unsubscribe();
    event.settle(new Error('lost'), undefined);
    expect(unhandled.map(({ message }) => message)).toEqual(['lost']);
  });

  it('reports nothing when at least one subscriber has an error callback', () => {
    const { event, unhandled } = make();
    const received: unknown[] = [];
    event.subscribe({ error: (error: unknown) => received.push(error) });
    event.settle(new Error('lost'), undefined);
    expect([received.length, unhandled.length]).toEqual([1, 0]);
  });

  it('gives receipt and completion to every kind of subscriber, the callback form included', () => {
    const { event } = make();
    const seen: unknown[] = [];
    event.subscribe((it) => seen.push(it));
    event.subscribe({ next: (it) => seen.push(it), complete: () => seen.push('complete') });
    event.pipe(map(({ guid }) => guid)).subscribe((it) => seen.push(it));
    event.settle(undefined, receipt);
    expect(seen).toEqual([receipt, receipt, 'g', 'complete']);
  });

  it('is awaited until it is stored, and then gives an observable of the receipt', async () => {
    const { event } = make();
    const publish = async () => event;
    const published = publish();
    expect(await Promise.race([published, nextTurn().then(() => 'pending')])).toBe('pending');
    event.settle(undefined, receipt);
    expect(await firstValueFrom(await published)).toBe(receipt);
  });

  it('rejects an await with its error, which is then not reported as unhandled', async () => {
    const { event, unhandled } = make();
    const awaited = Promise.resolve(event);
    await nextTurn();
    event.settle(new Error('lost'), undefined);
    await expect(awaited).rejects.toThrow('lost');
    expect(unhandled).toEqual([]);
  });

  it('gives a late subscriber the receipt', async () => {
    const { event } = make();
    event.settle(undefined, receipt);
    expect(await firstValueFrom(event)).toBe(receipt);
  });
});
