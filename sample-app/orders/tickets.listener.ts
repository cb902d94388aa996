import { Controller } from '@nestjs/common';
import { Payload } from '@nestjs/microservices';
import { StanTransaction } from 'nestjs-stan';
import type { Queryable } from '../database/database.js';
import { shop } from '../shared/shop-events.js';
import { TicketCreated, TicketUpdated, ticketVersions } from '../shared/ticket-events.js';
import { TicketCopiesRepository } from './ticket-copies.repository.js';

/**
 * Keeps the copy of the tickets. Each version is applied exactly once and in order, in the handler's transaction. The
 * lane keeps an instance from running two updates of one ticket concurrently, where the later one could only wait.
 */
@Controller()
export class TicketsListener {
  constructor(private readonly copies: TicketCopiesRepository) {}

  @shop.EventPattern('ticket:created', { version: ticketVersions })
  created(@Payload() event: TicketCreated, @StanTransaction() transaction: Queryable): Promise<void> {
    return this.copies.insert(transaction, event);
  }

  @shop.EventPattern('ticket:updated', { version: ticketVersions, lane: ticketVersions.key })
  updated(@Payload() event: TicketUpdated, @StanTransaction() transaction: Queryable): Promise<void> {
    return this.copies.replace(transaction, event);
  }
}
