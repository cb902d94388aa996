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
  it('reports a failure when its only subscriber has already unsubscribed', async () => {
    const { event, unhandled } = make();
    event.subscribe({ error: () => undefined }).unsubscribe();
    event.settle(new Error('lost'), undefined);
    await nextTurn();
    expect(unhandled.map(({ message }) => message)).toEqual(['lost']);
  });

  it('reports nothing when at least one subscriber has an error callback', async () => {
    const { event, unhandled } = make();
    const received: unknown[] = [];
    event.subscribe({ error: (error: unknown) => received.push(error) });
    event.settle(new Error('lost'), undefined);
    await nextTurn();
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

  it('does not report an error that an await catches, even if the event is refused at once', async () => {
    const { event, unhandled } = make();
    queueMicrotask(() => event.settle(new Error('refused'), undefined));
    const publish = async () => event;
    await expect(publish()).rejects.toThrow('refused');
    await nextTurn();
    expect(unhandled).toEqual([]);
  });

  it.each([1, 2, 3, 100])('does not report an error that is awaited %i microtasks later', async (count) => {
    const { event, unhandled } = make();
    event.settle(new Error('lost'), undefined);
    for (let step = 0; step < count; step += 1) await Promise.resolve();
    await expect(Promise.resolve(event)).rejects.toThrow('lost');
    await nextTurn();
    expect(unhandled).toEqual([]);
  });

  it('gives a late subscriber the receipt', async () => {
    const { event } = make();
    event.settle(undefined, receipt);
    expect(await firstValueFrom(event)).toBe(receipt);
  });
});
