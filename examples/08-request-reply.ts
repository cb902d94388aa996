/* One service asks another for a price, with a contract. Both run in this process, on the embedded broker. */
import 'reflect-metadata';
import { Controller, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Payload, RpcException } from '@nestjs/microservices';
import { ClientStan, defineRequests, StanModule, startService } from 'nestjs-stan';
import type { SentBy } from 'nestjs-stan';
import { StanBroker } from 'nestjs-stan/broker';
import { z } from 'zod';

const query = z.object({ seat: z.string().length(2) });
const requests = defineRequests({ 'price.get': { request: query, reply: z.object({ cents: z.number() }) } });

const broker = await StanBroker.start({ port: 0 });
const connection = { clusterId: broker.clusterId, servers: broker.url };

@Controller()
class Prices {
  @requests.MessagePattern('price.get')
  get(@Payload() { seat }: z.infer<typeof query>) {
    if (seat !== 'A1') throw new RpcException(`there is no seat ${seat}`);
    return { cents: 4_500 };
  }
}

@Module({
  imports: [StanModule.forRoot({ service: 'prices', answerRequests: true, ...connection })],
  controllers: [Prices],
})
class PricesModule {}

@Module({ imports: [StanModule.forRoot({ service: 'checkout', requests, ...connection })] })
class CheckoutModule {}

const prices = await NestFactory.create(PricesModule, { logger: ['error', 'warn'] });
await startService(prices);
const checkout = await NestFactory.createApplicationContext(CheckoutModule, { logger: ['error', 'warn'] });
const client = checkout.get<ClientStan<object, SentBy<typeof requests>>>(ClientStan);

for (const seat of ['A1', 'Z9', 'balcony']) {
  try {
    const { cents } = await client.sendAsync('price.get', { seat });
    console.log(`seat ${seat} costs ${cents} cents`);
  } catch (error) {
    console.log('no price:', (error as { message: string }).message);
  }
}

await checkout.close();
await prices.close();
await broker.close();
