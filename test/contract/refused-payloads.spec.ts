// @module-tag slow
// @module-tag gate-on-jetstream
import { connect } from '@nats-io/transport-node';
import { Controller } from '@nestjs/common';
import { Payload } from '@nestjs/microservices';
import { defineEvents, defineRequests, firstVersion, getStanClientToken, StanModule, StanOutbox } from 'nestjs-stan';
import type { ClientStan } from 'nestjs-stan';
import { MemoryEventStore } from 'nestjs-stan/testing';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { contract } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { createResponder, startResponder } from '../support/requests.js';
import { startServiceApp } from '../support/service-app.js';

contract('payloads that are refused', (t) => {
  it('an app publishes no event without a version if its own handler would upcast it', async () => {
    const subject = fresh('usage');
    const usage = z.object({ amount: z.number() });
    const billing = defineEvents({
      [subject]: firstVersion(usage).next(usage, ({ amount }) => ({ amount: amount * 100 })),
    });
    const amounts: number[] = [];
    @Controller()
    class Usage {
      @billing.EventPattern(subject)
      recorded(@Payload() { amount }: { amount: number }) {
        amounts.push(amount);
      }
    }
    const { url: servers, clusterId, driver } = t.broker;
    const store = new MemoryEventStore();
    const { app, client } = await startServiceApp(t.broker, {
      controllers: [Usage],
      imports: [StanModule.register({ name: 'second', servers, clusterId, driver, clientId: fresh('second') })],
      options: { service: fresh('billing'), store, outbox: true },
    });
    const refusal = { code: 'STAN_INVALID_PAYLOAD', issues: [{ path: 'schemaVersion' }] };
    for (const publisher of [client, app.get<ClientStan>(getStanClientToken('second'))])
      await expect(publisher.emitAsync(subject, { amount: 1999 })).rejects.toMatchObject(refusal);
    const adding = store.transaction((tx) => app.get(StanOutbox).add(tx, subject, { amount: 1999 }));
    await expect(adding).rejects.toMatchObject(refusal);

    for (const schemaVersion of [1, 2]) await client.emitAsync(subject, { amount: 5, schemaVersion });
    await t.eventually(() => expect(amounts.toSorted()).toEqual([5, 500]));
  });

  it('a refused emit() makes health degraded, unless the caller gets the error', async () => {
    const subject = fresh('paid');
    const { client, health } = await startServiceApp(t.broker, { options: { service: fresh('shop') } });
    const getStatus = async () => (await health.check('stan'))['stan'].status;
    await client.connect();
    await expect(client.emitAsync(subject, { cents: NaN })).rejects.toThrow(/cents/);
    expect(await getStatus()).toBe('up');
    client.emit(subject, { cents: NaN });
    await client.emitAsync(subject, { cents: 1 });
    await t.eventually(async () => expect(await getStatus()).toBe('degraded'));
    expect(await health.check('stan')).toMatchObject({ stan: { problems: ['lost-events'] } });
  });

  it('a request and a reply get their defaults, and are refused with an undeclared property', async () => {
    const subject = fresh('user');
    const part = z.object({ id: z.int(), plan: z.string().default('free') });
    const requests = defineRequests({ [subject]: { request: part, reply: part } });
    const respond = ({ id }) => (id === 1 ? { id } : { id, passwordHash: 'secret' });
    await t.app({
      controllers: [createResponder(subject, respond, { contract: requests })],
      server: { answerRequests: true },
    });
    const issues = [{ path: 'passwordHash' }];
    const [plain, typed] = [await t.client(), await t.client({ requests })];
    expect(await plain.sendAsync(subject, { id: 1 })).toEqual({ id: 1, plan: 'free' });
    await expect(typed.sendAsync(subject, { id: 2 })).rejects.toMatchObject({ code: 'STAN_INVALID_REPLY', issues });
    await expect(typed.sendAsync(subject, { id: 1, passwordHash: 'secret' })).rejects.toMatchObject({
      code: 'STAN_INVALID_REQUEST',
      issues,
    });
  });

  describe('an integer that JavaScript would round', () => {
    const id = '1790000000000000123';

    async function connectPlainClient() {
      const connection = await connect({ servers: t.broker.url });
      cleanUpAfterTest(() => connection.close());
      return connection;
    }

    it.each([
      [undefined, { err: { message: expect.stringMatching(/"data".*longIntegers/) } }],
      ['string', { response: id }],
    ] as const)("in a request gets the reply for the server's longIntegers %s", async (longIntegers, expected) => {
      const subject = fresh('user');
      await startResponder(t.broker, subject, (data) => data, { longIntegers });
      const request = `{"id":"1","pattern":"${subject}","data":${id}}`;
      const reply = await (await connectPlainClient()).request(subject, request, { timeout: 30_000 });
      expect(reply.json()).toMatchObject({ id: '1', ...expected });
    });

    it('is refused in a reply, unless the client has longIntegers', async () => {
      const subject = fresh('user');
      const responder = await connectPlainClient();
      responder.subscribe(subject, { callback: (_, request) => void request.respond(id) });
      await responder.flush();
      await expect((await t.client()).sendAsync(subject, 1)).rejects.toMatchObject({ code: 'STAN_INVALID_REPLY' });
      expect(await (await t.client({ longIntegers: 'string' })).sendAsync(subject, 1)).toBe(id);
    });
  });
});
