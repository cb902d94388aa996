// @module-tag slow
// @module-tag gate-on-jetstream
import { Exclude, Type } from 'class-transformer';
import { IsInt, IsString, ValidateNested } from 'class-validator';
import { ClientStan, defineEvents, defineRequests, firstVersion, payload, StanOutbox } from 'nestjs-stan';
import { MemoryEventStore } from 'nestjs-stan/testing';
import { describe, expect, it } from 'vitest';
import { contract, listenerFor } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { createResponder, internalError, startResponder } from '../support/requests.js';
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

class Login {
  id = 1;
  @Exclude() passwordHash = 'secret';
}

contract('what a contract sends', (t) => {
  /** Starts a service with the contract, and a listener without it. */
  async function start(definition, via: string) {
    const subject = fresh('paid');
    const stored: unknown[] = [];
    await t.app({ controllers: [listenerFor(subject, {}, (data) => void stored.push(data))] });
    const store = new MemoryEventStore({ sweepMs: 20 });
    const { app } = await startServiceApp(t.broker, {
      options: { service: fresh('shop'), contract: defineEvents({ [subject]: definition }), store, outbox: true },
    });
    async function send(data: object): Promise<unknown> {
      if (via === 'the client') await app.get(ClientStan).emitAsync(subject, data);
      else await store.transaction((tx) => app.get(StanOutbox).add(tx, subject, data));
      await t.eventually(() => stored.length > 0);
      return stored.pop();
    }
    return { send };
  }

  describe.each(['the client', 'the outbox'])('through %s', (via) => {
    it('an event keeps its discriminator', async () => {
      const { send } = await start(Checkout, via);
      expect(JSON.stringify(await send(createCheckout()))).toBe(JSON.stringify(createCheckout()));
    });

    it.each([
      ['a class', Account],
      ['a type', payload<Account>()],
    ])('toJSON() decides what is stored for each version of %s', async (_, schema) => {
      class User {
        id = 1;
        passwordHash = 'secret';
        toJSON() {
          return { id: this.id };
        }
      }
      const versions = firstVersion(Account).next(schema, (old) => old);
      expect(await (await start(schema, via)).send(new User())).toEqual({ id: 1 });
      expect(await (await start(versions, via)).send(new User())).toEqual({ id: 1, schemaVersion: 2 });
    });

    it('an event without a schema is refused with an excluded property', async () => {
      const { send } = await start(payload<Login>(), via);
      await expect(send(new Login())).rejects.toThrow(/"passwordHash".*@Exclude/);
    });

    it('an event has its defaults, and is refused with an undeclared property', async () => {
      class Member extends Account {
        @IsString() plan = 'free';
      }
      const { send } = await start(Member, via);
      await expect(send({ id: 1, passwordHash: 'secret' })).rejects.toMatchObject({
        issues: [{ path: 'passwordHash' }],
      });
      expect(await send({ id: 2 })).toEqual({ id: 2, plan: 'free' });
    });
  });

  it('a request and a reply without a contract are refused with an excluded property', async () => {
    const subject = fresh('login');
    const { log } = await startResponder(t.broker, subject, () => new Login());
    const client = await t.client();
    await expect(client.sendAsync(subject, new Login())).rejects.toThrow(/"passwordHash".*@Exclude/);
    await expect(client.sendAsync(subject, 1)).rejects.toEqual(internalError);
    expect(log.map(({ text }) => text)).toContainEqual(expect.stringMatching(/"passwordHash".*@Exclude/));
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
