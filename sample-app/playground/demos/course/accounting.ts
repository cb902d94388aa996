import { Controller, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Ctx, EventPattern, Payload } from '@nestjs/microservices';
import { StanContext, StanModule, startService } from 'nestjs-stan';

@Controller()
class TicketCreatedListener {
  @EventPattern<string>('ticket:created', {
    queueGroup: 'accounting', // subscribe(subject, 'accounting', options)
    ackMode: 'manual', // setManualAckMode(true)
    ackWaitMs: 30_000, // setAckWait(30_000)
    startAt: 'first', // setDeliverAllAvailable()
    durableName: false, // no setDurableName()
  })
  created(@Payload() ticket: { title: string }, @Ctx() context: StanContext): void {
    console.log(`#${context.getSequence()} ${ticket.title}`);
    context.ack(); // message.ack()
  }
}

@Module({ imports: [StanModule.forRoot({ service: 'accounting' })], controllers: [TicketCreatedListener] })
class AccountingModule {}

async function main(): Promise<void> {
  await startService(await NestFactory.create(AccountingModule, { logger: ['error', 'warn'] }));
}

void main();
