import { Controller, ValidationPipe } from '@nestjs/common';
import { EventPattern, Payload } from '@nestjs/microservices';
import { OrderExpired } from '../shared/order-events.js';
import { OrdersService } from './orders.service.js';

/** Receives the delayed event that each order schedules for itself. */
@Controller()
export class ExpiryListener {
  constructor(private readonly orders: OrdersService) {}

  // Nest's own decorator is enough: the event is acked when the handler returns, and retried if it throws. It may arrive
  // twice, which is harmless, because expiring an order is idempotent.
  @EventPattern('order:expired')
  expired(@Payload(ValidationPipe) event: OrderExpired): Promise<void> {
    return this.orders.expire(event.id);
  }
}
