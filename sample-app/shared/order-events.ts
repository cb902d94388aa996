import { IsInt, IsNumber, IsUUID, Min } from 'class-validator';
import { VersionedEvent } from './versioned-event.js';

/** Orders the events about orders: one sequence per ticket. */
export const ticketTurns = {
  stream: 'orders of a ticket',
  key: (event: OrderEvent) => event.ticketId,
  version: (event: OrderEvent) => event.turn,
};

/** What the events of an order have in common. */
class OrderEvent extends VersionedEvent {
  @IsUUID()
  readonly ticketId!: string;

  /**
   * The number of this event among all events about orders of this ticket, from 0. The version of an order says nothing
   * about other orders: with versions alone, a ticket that was ordered, cancelled and ordered again could be reserved for
   * the first order after the second one, and stay so.
   */
  @IsInt()
  @Min(0)
  readonly turn!: number;
}

/** A ticket was ordered. The order's version is 0. */
export class OrderCreated extends OrderEvent {
  @IsNumber({ maxDecimalPlaces: 2 })
  @Min(0)
  readonly price!: number;
}

/** An order was cancelled or has expired, and its ticket is free again. The order's version is 1. */
export class OrderCancelled extends OrderEvent {}

/** The time to pay for an order is over. A delayed event, which paying for the order cancels. */
export class OrderExpired extends VersionedEvent {
  @IsUUID()
  readonly ticketId!: string;
}

/** An order was paid. */
export class OrderPaid extends VersionedEvent {
  @IsUUID()
  readonly ticketId!: string;

  @IsNumber({ maxDecimalPlaces: 2 })
  @Min(0)
  readonly price!: number;
}

/** The receipt for the order with this id was mailed. */
export class ReceiptSent extends VersionedEvent {}
