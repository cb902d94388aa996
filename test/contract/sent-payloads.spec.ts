// @module-tag slow
import { Type } from 'class-transformer';
import { IsInt, IsString, ValidateNested } from 'class-validator';
import { ClientStan, defineEvents, defineRequests, firstVersion, payload, StanOutbox } from 'nestjs-stan';
import { MemoryEventStore } from 'nestjs-stan/testing';
import { describe, expect, it } from 'vitest';
import { contract, listenerFor } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { createResponder } from '../support/requests.js';
import { startServiceApp } from '../support/service-app.js';

class Method {
  @IsString() holder!: string;
}
class Card extends Method {
  @IsString() digits!: string;
}
class Checkout {
  @Type(() => Method, { discriminator: { property: 'kind', subTypes: [{ name: 'card', value: Card }] } })
  @ValidateNested()
  method!: Method;
}
const createCheckout = () => ({ method: { kind: 'card', holder: 'Ada', digits: '42' } });

class Account {
  @IsInt() id!: number;
}

contract('what a contract sends', (t) => {
  /** Starts a service with the contract, and a listener without it. */
  async function start(definition, via: string) {
    const subject = fresh('paid');
    const stored: unknown[] = [];
    await t.app({ controllers: [listenerFor(subject, {}, (data) => void stored.push(data))] });
    const store = new MemoryEventStore({ sweepMs: 20 });
    const { app, log } = await startServiceApp(t.broker, {
      options: { service: fresh('shop'), contract: defineEvents({ [subject]: definition }), store, outbox: true },
    });
    async function send(data: object): Promise<unknown> {
      if (via === 'the client') await app.get(ClientStan).emitAsync(subject, data);
      else await store.transaction((tx) => app.get(StanOutbox).add(tx, subject, data));
      await t.eventually(() => stored.length > 0);
      return stored.pop();
    }
    const getWarnings = () => log.filter(({ text }) => text.includes('toJSON')).map(({ text }) => text);
    return { subject, send, getWarnings };
  }

  describe.each(['the client', 'the outbox'])('through %s', (via) => {
    it('an event keeps its discriminator', async () => {
      const { send } = await start(Checkout, via);
      expect(JSON.stringify(await send(createCheckout()))).toBe(JSON.stringify(createCheckout()));
    });

    it.each([
      ['a class', Account],
      ['a type', payload<Account>()],
    ])('version 2 of %s ignores toJSON(), and warns once', async (_, schema) => {
      class User {
        id = 1;
        passwordHash = 'secret';
        toJSON() {
          expect.unreachable();
        }
      }
      const { subject, send, getWarnings } = await start(
        firstVersion(Account).next(schema, (old) => old),
        via,
      );
      await send(new User());
      expect(await send(new User())).toEqual({ id: 1, passwordHash: 'secret', schemaVersion: 2 });
      expect(getWarnings()).toEqual([expect.stringContaining(subject)]);
      expect(getWarnings()[0]).not.toContain('secret');
    });
  });

  class Hiding {
    id = 1;
    token = 'secret';
    toJSON() {
      return { id: 1 };
    }
  }

  it.each([
    ['version 1', Account, new Hiding()],
    [
      'an own property',
      firstVersion(Account).next(Account, (old) => old),
      { id: 1, token: 'secret', toJSON: () => ({ id: 1 }) },
    ],
  ])('toJSON() decides what is stored for %s, without a warning', async (_, definition, data) => {
    const { send, getWarnings } = await start(definition, 'the client');
    expect(await send(data)).toEqual({ id: 1 });
    expect(getWarnings()).toEqual([]);
  });

  it('a request and a reply keep their discriminator, also if they are sent twice', async () => {
    const subject = fresh('pay');
    const requests = defineRequests({ [subject]: { request: Checkout, reply: Checkout } });
    const [request, reply] = [createCheckout(), createCheckout()];
    const methods: unknown[] = [];
    const respond = ({ method }) => (methods.push(method), reply);
    await t.app({
      controllers: [createResponder(subject, respond, { contract: requests })],
      server: { answerRequests: true },
    });
    const client = await t.client({ requests });
    for (let count = 0; count < 2; count += 1)
      methods.push((await client.sendAsync<Checkout>(subject, request)).method);
    expect(methods).toStrictEqual(Array(4).fill(Object.assign(new Card(), { holder: 'Ada', digits: '42' })));
    expect([request, reply]).toEqual([createCheckout(), createCheckout()]);
  });
});
