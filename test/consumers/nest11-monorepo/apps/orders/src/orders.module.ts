import { Controller, Module } from '@nestjs/common';
import { Payload } from '@nestjs/microservices';
import type { OrderCreated } from '@shop/events';
import { orderCreated } from '@shop/events';
import { StanEventPattern } from 'nestjs-stan';

@Controller()
class OrdersController {
  @StanEventPattern(orderCreated)
  created(@Payload() event: OrderCreated): void {
    console.log(`order ${event.id}`);
  }
}

@Module({ controllers: [OrdersController] })
export class OrdersModule {}
