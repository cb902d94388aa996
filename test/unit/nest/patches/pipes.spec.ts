import * as common from '@nestjs/common';
import { Controller, ValidationPipe } from '@nestjs/common';
import { Payload } from '@nestjs/microservices';
import { type as ark } from 'arktype';
import { Max } from 'class-validator';
import { defineEvents, defineRequests, firstVersion, StanEventPattern } from 'nestjs-stan';
import * as v from 'valibot';
import { beforeEach, describe, expect, it } from 'vitest';
import { z } from 'zod';

import { isResultOf } from '../../../../lib/core/payload/converted-payloads.js';
import { startFakeApp } from '../../../support/fake-app.js';
import { startPipedHandler } from '../../../support/piped-handler.js';
import { latch } from '../../../support/wait.js';

describe("Nest's schema pipe", () => {
  beforeEach(({ skip }) => skip(!('StandardSchemaValidationPipe' in common), 'the pipe needs Nest 12'));

  /** Resolves with the handler's argument, or with the pipe's error. */
  async function receive(
    Pattern: MethodDecorator,
    schema,
    sent: object,
    pipe = new common.StandardSchemaValidationPipe(),
  ) {
    const received = latch<unknown>();
    @Controller()
    class Payments {
      @Pattern
      paid(@Payload({ schema }) payment: object) {
        received.open(payment);
      }
    }
    const { driver, server } = await startFakeApp({
      controllers: [Payments],
      configure: (app) => app.useGlobalPipes(pipe),
    });
    server.on('handlerError', ({ error }) => received.open(error));
    driver.subscriptions[0].deliver({ data: JSON.stringify(sent) });
    return received.wait();
  }

  const getMessages = (error) => error.getResponse().message.join();
  const cents = z.object({ amount: z.number().transform((euros) => Math.round(euros * 100)) });
  const upcast = firstVersion(z.object({ amount: z.number() })).next(cents, (old) => old);

  it.each([
    ['a contract with the same schema', defineEvents({ paid: cents }).EventPattern('paid')],
    ['an upcast to the same schema', defineEvents({ paid: upcast }).EventPattern('paid')],
    ['no contract', StanEventPattern('paid')],
  ])('converts a payload once with %s', async (_, Pattern) => {
    expect(await receive(Pattern, cents, { amount: 19.99 })).toEqual({ amount: 1999 });
  });

  it("recognizes the result of a request's contract", async () => {
    const rules = defineRequests({ pay: { request: cents } }).rules.get('pay');
    expect(isResultOf(await rules.check('request', { amount: 1 }), cents)).toBe(true);
  });

  it("applies another schema to the contract's result", async () => {
    const capped = z.object({ amount: z.number().transform((amount) => Math.min(amount, 500)) });
    const Pattern = defineEvents({ paid: cents }).EventPattern('paid');
    expect(await receive(Pattern, capped, { amount: 19.99 })).toEqual({ amount: 500 });
  });

  it("keeps the path of arktype's issues", async () => {
    const error = await receive(StanEventPattern('paid'), ark({ card: 'number' }), { card: '4111' });
    expect(getMessages(error)).toMatch(/^card: /);
  });

  it('quotes no value for an event, but still does for a route', async () => {
    const schema = v.object({ card: v.pipe(v.string(), v.digits()) });
    const [pipe, sent] = [new common.StandardSchemaValidationPipe(), { card: '4111 1111' }];
    const forEvent = getMessages(await receive(StanEventPattern('paid'), schema, sent, pipe));
    expect(forEvent).toMatch(/^card: /);
    expect(forEvent).not.toContain('4111');
    expect(await pipe.transform(sent, { type: 'body', schema }).catch(getMessages)).toContain('4111');
  });
});

describe('a ValidationPipe for a parameter whose type is a plain function', () => {
  const order = z.object({ count: z.number() });
  const pipes = [new ValidationPipe({ transform: true, whitelist: true })];

  it('passes the payload on if the function has no validators', async () => {
    const { receive } = await startPipedHandler(order, { type: z.output, pipes });
    expect(await receive({ count: 3 })).toStrictEqual({ count: 3 });
  });

  it('validates the payload if the function has validators, as a class compiled for ES5 does', async () => {
    function Limited() {}
    Max(2)(Limited.prototype, 'count');
    const { receive } = await startPipedHandler(order, { type: Limited, pipes });
    expect(await receive({ count: 3 })).toBe('failed');
  });
});
