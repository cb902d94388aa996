import { Controller } from '@nestjs/common';
import { Ctx, Payload } from '@nestjs/microservices';
import { ClientStan, StanContext } from 'nestjs-stan';
import { OrderPaid } from '../shared/order-events.js';
import { shop } from '../shared/shop-events.js';
import type { ShopEvents } from '../shared/shop-events.js';
import { Mailer } from './mailer.js';

/**
 * Mails a receipt for each payment. No transaction covers a mail, so a duplicate event or a crash before the ack sends
 * it again. If your mail provider accepts an idempotency key, pass the order's id.
 */
@Controller()
export class ReceiptsListener {
  constructor(
    private readonly mailer: Mailer,
    private readonly events: ClientStan<ShopEvents>,
  ) {}

  // With its own queue group and durable, it gets its own copy of each event. While the mail provider is down, only this
  // handler is retried, and the sales are still counted.
  @shop.EventPattern('order:paid', { queueGroup: 'receipts', durableName: 'receipts', ackMode: 'manual' })
  async paid(@Payload() { id, version, price }: OrderPaid, @Ctx() context: StanContext): Promise<void> {
    await this.mailer.send(`you have paid ${price.toFixed(2)} for order ${id}`);
    // Acked before the next step, whose failure must not send the mail again.
    context.ack();
    // A crash here loses this event, which only informs. An event that must not be lost goes through the outbox.
    await this.events.emitAsync('receipt:sent', { id, version });
  }
}
