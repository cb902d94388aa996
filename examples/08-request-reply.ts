/* One service asks another for a price. Both run in this process, on the embedded broker. */
import 'reflect-metadata';
import { Controller, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { MessagePattern, Payload, RpcException } from '@nestjs/microservices';
import { ClientStan, StanModule, startService } from 'nestjs-stan';
import { StanBroker } from 'nestjs-stan/broker';

const broker = await StanBroker.start({ port: 0 });
const connection = { clusterId: broker.clusterId, servers: broker.url };

@Controller()
class Prices {
  @MessagePattern('price.get')
  get(@Payload('seat') seat: string): number {
    if (seat !== 'A1') throw new RpcException(`there is no seat ${seat}`);
    return 4_500;
  }
}

@Module({
  imports: [StanModule.forRoot({ service: 'prices', answerRequests: true, ...connection })],
  controllers: [Prices],
})
class PricesModule {}

@Module({ imports: [StanModule.forRoot({ service: 'checkout', ...connection })] })
class CheckoutModule {}

const prices = await NestFactory.create(PricesModule, { logger: ['error', 'warn'] });
await startService(prices);
const checkout = await NestFactory.createApplicationContext(CheckoutModule, { logger: ['error', 'warn'] });

for (const seat of ['A1', 'Z9']) {
  try {
    const cents = await checkout.get(ClientStan).sendAsync<number>('price.get', { seat });
    console.log(`seat ${seat} costs ${cents} cents`);
  } catch (error) {
    console.log('no price:', error);
  }
}

await checkout.close();
await prices.close();
await broker.close();
