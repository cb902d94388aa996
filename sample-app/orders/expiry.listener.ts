import { Controller } from '@nestjs/common';
import { Payload } from '@nestjs/microservices';
import { OrderExpired } from '../shared/order-events.js';
import { shop } from '../shared/shop-events.js';
import { OrdersService } from './orders.service.js';

/** Receives the delayed event that each order schedules for itself. It needs no inbox: expiring an order is idempotent. */
@Controller()
export class ExpiryListener {
  constructor(private readonly orders: OrdersService) {}

  @shop.EventPattern('order:expired')
  expired(@Payload() event: OrderExpired): Promise<void> {
    return this.orders.expire(event.id);
  }
}
