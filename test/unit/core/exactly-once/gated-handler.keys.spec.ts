import { describe, expect, it } from 'vitest';

import { getEntity } from '../../../../lib/core/exactly-once/gated-handler.js';
import { getInboxIds } from '../../../../lib/core/exactly-once/inbox-ids.js';
import { checkForRoundedKey } from '../../../../lib/core/exactly-once/rounded-keys.js';
import type { InboxOptions, ResolvedVersionOptions } from '../../../../lib/core/options/exactly-once.js';
import { resolveSubscriptionOptions } from '../../../../lib/core/options/resolve-subscription.js';

const message = {
  subject: 'ticket:updated',
  sequence: 7,
  timestampNs: 1_700_000_000_000_000_000,
  headerText: '',
  data: Buffer.from('{}'),
  redelivered: false,
  redeliveryCount: 0,
  native: undefined,
};
const notKeys = [undefined, null, '', 1.5, 2 ** 53, 'k'.repeat(201), 'a\0b', '\ud800'];

function versionOptions(over: Partial<ResolvedVersionOptions> = {}): ResolvedVersionOptions {
  const given = { stream: 'ticket', key: () => 'a', version: () => 3, ...over };
  const { version } = resolveSubscriptionOptions({ version: given }, {}, { owner: 'updated' });
  if (version === undefined) throw new Error('no version');
  return version;
}

const entity = (over: Partial<ResolvedVersionOptions>, data: unknown = {}) =>
  getEntity(versionOptions(over), 'orders', data, message);

describe('the entity and version of an event', () => {
  it('are extracted from the payload by the configured options', () => {
    const key = ({ id }: { id: string }) => id;
    const version = ({ n }: { n: number }) => n;
    expect(entity({ key, version }, { id: 'k'.repeat(200), n: 5 })).toEqual({
      consumer: 'orders',
      stream: 'ticket',
      key: 'k'.repeat(200),
      version: 5,
      first: 0,
      mode: 'every',
      unknownKey: 'first',
    });
  });

  it("may be the stream's first version, but not a lower one", () => {
    expect(entity({ first: 5, version: () => 5 }).version).toBe(5);
    expect(() => entity({ first: 5, version: () => 4 })).toThrow(/version\.version.*a safe integer from 5.*4/);
  });

  for (const version of [undefined, '3', 1.5, -1, Number.NaN, 2 ** 53]) {
    it(`reject the version ${String(version)} of type ${typeof version}`, () => {
      expect(() => entity({ version: () => version as number })).toThrow(
        expect.objectContaining({ code: 'STAN_UNUSABLE_KEY', subject: 'ticket:updated', sequence: 7 }),
      );
    });
  }

  it.each([0, 42, -1, 2n ** 64n])('take the integer %s as a key, in decimal', (key) => {
    expect(entity({ key: () => key }).key).toBe(String(key));
  });

  for (const key of notKeys) {
    it(`reject the key ${JSON.stringify([key]).slice(0, 12)}`, () => {
      expect(() => entity({ key: () => key as string })).toThrow(
        expect.objectContaining({ code: 'STAN_UNUSABLE_KEY', option: 'version.key' }),
      );
    });
  }

  it('are rejected if the option throws, with the thrown error as the cause', () => {
    const cause = new TypeError('no id');
    const key = () => {
      throw cause;
    };
    expect(() => entity({ key })).toThrow(expect.objectContaining({ code: 'STAN_UNUSABLE_KEY', cause }));
  });
});

describe('the id of an event', () => {
  const getId = (id: InboxOptions['id'], headers?: ReadonlyMap<string, string>, data: unknown = {}) =>
    getInboxIds({ id }, data, { message, headers, ack: () => undefined, isSettled: () => false }).stored[0];

  it('can come from its headers', () => {
    expect(getId('header', new Map([['id', 'e1']]))).toBe('e1');
  });

  it('is reported with subject and sequence when it is missing from the headers', () => {
    expect(() => getId('header')).toThrow(
      expect.objectContaining({ code: 'STAN_MISSING_EVENT_ID', subject: 'ticket:updated', sequence: 7 }),
    );
  });

  it('can come from its delivery: subject, sequence and timestamp in nanoseconds', () => {
    expect(getId('delivery')).toBe('ticket:updated/7@1700000000000000000');
  });

  it('can come from a function of its payload', () => {
    expect(getId((data: { id: string }) => data.id, undefined, { id: 'p1' })).toBe('p1');
  });

  it('can be an integer, which is exact although another number of the payload is rounded', () => {
    const [derive, data] = [({ id }) => id, { id: 42, total: 2 ** 60 }];
    const key = getId(derive, undefined, data);
    expect(key).toBe('42');
    expect(checkForRoundedKey({ option: 'inbox.id', derive, key }, data, message)).toBeUndefined();
  });

  it('is stored unchanged up to 200 characters, and otherwise as a hash that every release must repeat', () => {
    expect(getId(() => 'k'.repeat(200))).toBe('k'.repeat(200));
    expect(getId(() => 'k'.repeat(201))).toBe('3980e6a8-4194-8321-9a54-150de15a2313');
  });

  it('is stored as a distinct UUID if a database cannot take it', () => {
    const ids = ['k'.repeat(201), 'k'.repeat(202), 'a\0b', '\ud800', '\ud801'];
    const stored = ids.map((id) => getId('header', new Map([['id', id]])));
    expect(new Set(stored).size).toBe(ids.length);
    for (const id of stored) expect(id).toMatch(/^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/);
  });

  for (const id of [undefined, null, '', 1.5, 2 ** 53]) {
    it(`cannot be ${JSON.stringify([id]).slice(0, 12)}`, () => {
      expect(() => getId(() => id as string)).toThrow(expect.objectContaining({ code: 'STAN_UNUSABLE_KEY' }));
    });
  }
});
