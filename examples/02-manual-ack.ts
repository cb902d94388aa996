/* Manual acks: an unacked event is redelivered after its ack wait, which the broker's virtual clock skips. */
import 'reflect-metadata';
import { Controller, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Ctx, Payload } from '@nestjs/microservices';
import { ClientStan, StanContext, StanEventPattern, StanModule, startService } from 'nestjs-stan';
import { StanBroker } from 'nestjs-stan/broker';

const broker = await StanBroker.start({ port: 0, clock: 'virtual' });
const connection = { clusterId: broker.clusterId, servers: broker.url };

@Controller()
class PaymentsListener {
  @StanEventPattern('payment:received', { ackMode: 'manual', ackWaitMs: 30_000 })
  received(@Payload() amount: number, @Ctx() context: StanContext): void {
    const redeliveries = context.getRedeliveryCount();
    console.log(`payment of ${amount}, sequence ${context.getSequence()}, redelivered ${redeliveries} times`);
    if (redeliveries === 2) context.ack();
  }
}

@Module({ imports: [StanModule.forRoot({ service: 'payments', ...connection })], controllers: [PaymentsListener] })
class PaymentsModule {}

const app = await NestFactory.create(PaymentsModule, { logger: ['error', 'warn'] });
await startService(app);
await app.get(ClientStan).emitAsync('payment:received', 100);
for (let halfMinute = 1; halfMinute <= 4; halfMinute += 1) {
  await broker.advance('30s');
}

await app.close();
await broker.close();
