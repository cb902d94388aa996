import { callWithPayload } from '../delivery/ordering/lane-reader.js';
import type { DriverMessage } from '../driver/driver.js';
import { UnusableKeyError } from '../errors/delivery.js';
import { copyData, findDifferences } from '../payload/differences.js';
import type { DerivedKey } from './rounded-keys.js';

/**
 * A contract may generate a value, such as a random default, and each delivery of an event would then have another key.
 * @returns undefined unless {@link readForKey} has seen the contract add a value to `data`
 * @throws UnusableKeyError (STAN_UNUSABLE_KEY): rejects with it if a second check of the payload gives another key
 */
export function checkForGeneratedKey(
  { option, derive, key }: DerivedKey,
  data: unknown,
  message: Pick<DriverMessage, 'subject' | 'sequence'>,
): Promise<void> | undefined {
  const readAgain = secondReads.get(data as object);
  if (readAgain === undefined) return undefined;
  const rule = { option, expected: 'the same value at each delivery' };
  const hasKey = (payload: unknown): boolean => String(callWithPayload(derive, payload, message, rule)) === key;
  return Promise.try(readAgain).then((again) => {
    // A function such as `id ?? randomUUID()` differs even for the same data. That is the app's choice, not the contract's.
    if (hasKey(again) || !hasKey(data)) return;
    const received = 'a value that the contract generates for each delivery, so the publisher must send it';
    throw new UnusableKeyError(message.subject, message.sequence, option, rule.expected, received);
  });
}

/** Calls a contract's `read`, and remembers the payload if the result has a value that the publisher has not sent. */
export function readForKey(payload: unknown, read: (payload: unknown) => unknown): unknown {
  // A validator may fill in its defaults in place.
  const sent = copyData(payload);
  const remember = (data: unknown): unknown => {
    const isObject = typeof data === 'object' && data !== null;
    if (isObject && findDifferences(sent, data).some(({ before }) => before === undefined || before === null))
      secondReads.set(data, () => read(copyData(sent)));
    return data;
  };
  const data = read(payload);
  return data instanceof Promise ? data.then(remember) : remember(data);
}

const secondReads = new WeakMap<object, () => unknown>();
