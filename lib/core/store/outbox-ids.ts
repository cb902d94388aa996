import { deriveUuid } from '../util/derive-uuid.js';
import { resolveTransaction } from './outbox-calls.js';
import type { OutboxEvent } from './outbox-store.js';

/** The default ids of the outbox events of one handler run. They are the same if it runs again, as after a restore. */
export class OutboxIds {
  /** How many equal events the run has added. */
  private counts: Map<string, number> | undefined;

  /** @param origin - identifies the consumer and the incoming event */
  constructor(private readonly origin: Origin) {}

  next(service: string, { subject, payload }: Pick<OutboxEvent, 'subject' | 'payload'>): string {
    const first = deriveUuid([service, ...this.origin, subject], payload);
    const count = (this.counts ??= new Map<string, number>()).get(first) ?? 0;
    this.counts.set(first, count + 1);
    return count === 0 ? first : deriveUuid([first, count]);
  }
}

/** Runs a handler whose outbox events in `tx` get ids that follow from `origin`. */
export function withOutboxIds(tx: unknown, origin: Origin, handler: () => Promise<void>): Promise<void> {
  const key = resolveTransaction(tx);
  if (key === undefined) return handler();
  idsByTransaction.set(key, new OutboxIds(origin));
  // An adapter may use the same object for its next transaction.
  const forget = (): boolean => idsByTransaction.delete(key);
  const running = handler();
  running.then(forget, forget);
  return running;
}

/** Undefined unless a handler with `inbox` or `version` is running in `tx`. */
export function findOutboxIds(tx: unknown): OutboxIds | undefined {
  const key = resolveTransaction(tx);
  return key === undefined ? undefined : idsByTransaction.get(key);
}

type Origin = readonly (string | number)[];

const idsByTransaction = new WeakMap<object, OutboxIds>();
