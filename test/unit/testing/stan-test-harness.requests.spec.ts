import { Module } from '@nestjs/common';
import { ClientStan, defineRequests, InvalidRequestError, StanModule } from 'nestjs-stan';
import { StanTestHarness } from 'nestjs-stan/testing';
import { firstValueFrom } from 'rxjs';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { createResponder } from '../../support/requests.js';

const requests = defineRequests({ 'price.get': { request: z.number(), reply: z.number() } });

it.each(['stan', 'jetstream'] as const)('on %s, an app in the harness calls another one', async (broker) => {
  @Module({ imports: [StanModule.forRootAsync({ requests, useFactory: () => ({ service: 'orders' }) })] })
  class Orders {}
  @Module({
    imports: [StanModule.forRoot({ service: 'prices', answerRequests: true })],
    controllers: [createResponder('price.get', (id: number) => id * 100)],
  })
  class Prices {}
  const harness = await StanTestHarness.start({ module: Orders, ...(broker === 'jetstream' && { broker }) });
  cleanUpAfterTest(() => harness.close());
  await harness.addApp({ module: Prices });
  expect(await firstValueFrom(harness.get(ClientStan).send('price.get', 7))).toBe(700);
  await harness.advance('1h');
  expect(await harness.get(ClientStan).sendAsync('price.get', 8)).toBe(800);
  await expect(harness.get(ClientStan).sendAsync('price.get', '8')).rejects.toBeInstanceOf(InvalidRequestError);
});
