import { describe, expect, it } from 'vitest';

import { resolveSubscriptionOptions } from '../../../../lib/core/options/resolve-subscription.js';
import type { StanSubscriptionOptions } from '../../../../lib/core/options/subscription.js';
import { resolveStore } from '../../../../lib/nest/handlers/resolve-store.js';
import type { SubscribableHandler } from '../../../../lib/nest/handlers/subscribable-handler.js';
import { selectTransactionalHandlers } from '../../../../lib/nest/handlers/transactional-handlers.js';
import { MemoryEventStore } from '../../../../lib/testing/memory-event-store.js';

const version = { stream: 'ticket', key: () => 'a', version: () => 0 };
const inbox = { id: 'header' } as const;

function handler(
  name: string,
  options: StanSubscriptionOptions,
  over: Partial<SubscribableHandler> = {},
): SubscribableHandler {
  return {
    name,
    formerNames: [],
    service: 'orders',
    hasStableService: true,
    subject: `ticket:${name}`,
    callback: () => Promise.resolve(),
    options: resolveSubscriptionOptions(options, {}, { owner: name }),
    contract: undefined,
    ...over,
  };
}

describe('exactly-once handlers', () => {
  it('are those with a version or an inbox', () => {
    const plain = handler('plain', {});
    const counted = [handler('created', { version }), handler('paid', { inbox })];
    expect(selectTransactionalHandlers([plain, ...counted])).toEqual(counted);
  });

  for (const [option, options] of Object.entries({ version: { version }, inbox: { inbox } })) {
    it(`cannot be scoped to a client id that changes at each start, with ${option}`, () => {
      const lost = handler('created', options, { service: 'client-81c', hasStableService: false });
      expect(() => selectTransactionalHandlers([lost])).toThrow(
        expect.objectContaining({
          code: 'STAN_INVALID_OPTION',
          message: expect.stringMatching(new RegExp(`"${option}" of created .*client-81c.*queueGroup`)) as string,
        }),
      );
    });
  }

  it.each([
    ['ticket.*.changed', 'ticket.>', false],
    ['ticket.de.changed', 'ticket.*.changed', false],
    ['ticket.*.changed', 'ticket.*.created', true],
    ['ticket.*', 'ticket.de.changed', true],
  ])('can use the patterns "%s" and "%s" for one version stream: %s', (first, second, isLegal) => {
    const two = [first, second].map((subject) => handler(subject, { version }, { subject }));
    const check = () => selectTransactionalHandlers(two);
    if (isLegal) expect(check()).toEqual(two);
    else expect(check).toThrow(expect.objectContaining({ code: 'STAN_HANDLER_CONFLICT' }));
  });

  it('can use an explicit name if the client id changes at each start', () => {
    const named = handler('paid', { inbox: { ...inbox, consumer: 'books' } }, { hasStableService: false });
    expect(selectTransactionalHandlers([named])).toEqual([named]);
  });

  for (const other of [{ first: 1 }, { mode: 'latest' as const }]) {
    it(`of one service must agree on a stream's rules, so ${JSON.stringify(other)} conflicts with the defaults`, () => {
      const two = [handler('created', { version }), handler('updated', { version: { ...version, ...other } })];
      expect(() => selectTransactionalHandlers(two)).toThrow(
        expect.objectContaining({
          code: 'STAN_INVALID_OPTION',
          message: expect.stringMatching(/updated.*created/) as string,
        }),
      );
      const [created, updated] = two as [SubscribableHandler, SubscribableHandler];
      expect(selectTransactionalHandlers([created, { ...updated, service: 'billing' }])).toHaveLength(2);
    });
  }

  it('of one service can share a stream across subjects, with the same rules', () => {
    const two = [handler('created', { version }), handler('updated', { version })];
    expect(selectTransactionalHandlers(two)).toEqual(two);
  });

  it('cannot compete for the same versions or ids', () => {
    const at = { subject: 'ticket:created' };
    for (const options of [{ version }, { inbox }]) {
      const two = [handler('one', options, at), handler('two', options, at)];
      expect(() => selectTransactionalHandlers(two)).toThrow(
        expect.objectContaining({ code: 'STAN_HANDLER_CONFLICT', firstHandler: 'one', secondHandler: 'two' }),
      );
    }
    const shared = { inbox: { ...inbox, consumer: 'books' } };
    expect(() => selectTransactionalHandlers([handler('one', shared), handler('two', shared)])).toThrow(/one.*two/s);
  });

  it.each([
    ['an inbox.consumer', { inbox }, { inbox: { ...inbox, consumer: 'books' } }],
    ['a version.stream', { version }, { version: { ...version, stream: 'books' } }],
  ])('that differ only in durableName are advised %s or a queueGroup', (remedy, options, cured) => {
    const create = (durableName: string, own: StanSubscriptionOptions, service = 'orders') =>
      handler(durableName, { queueGroup: service, durableName, ...own }, { subject: 'ticket:created', service });
    const check = (second: SubscribableHandler) => selectTransactionalHandlers([create('one', options), second]);
    expect(() => check(create('two', options))).toThrow(`give one of them ${remedy} or queueGroup of its own`);
    expect(check(create('two', cured))).toHaveLength(2);
    expect(check(create('two', options, 'books'))).toHaveLength(2);
  });
});

describe('the event store of a server', () => {
  const needing = [handler('created', { version })];

  it('is not requested if no handler needs one', () => {
    const store = () => {
      throw new Error('asked for');
    };
    expect(resolveStore({ store }, [])).toBeUndefined();
  });

  it('is the given store, or the result of the given function', () => {
    const store = new MemoryEventStore();
    expect(resolveStore({ store }, needing)).toBe(store);
    expect(resolveStore({ store: () => store }, needing)).toBe(store);
  });

  for (const [what, store] of [
    ['nothing', undefined],
    ['a function that returns nothing', () => undefined as never],
    ['something else', { transaction: () => undefined } as never],
  ] as const) {
    it(`is reported as missing, with the handler and its option, if there is ${what}`, () => {
      expect(() => resolveStore({ store }, needing)).toThrow(
        expect.objectContaining({
          code: 'STAN_INVALID_OPTION',
          message: expect.stringMatching(/"store".*version of created/) as string,
        }),
      );
      expect(() => resolveStore({ store }, [handler('paid', { inbox })])).toThrow(/inbox of paid/);
    });
  }
});
