import { randomUUID } from 'node:crypto';
import { ConflictException, Injectable, NotFoundException } from '@nestjs/common';
import { StanOutbox } from 'nestjs-stan';
import { Database } from '../database/database.js';
import type { Queryable } from '../database/database.js';
import type { ShopEvents } from '../shared/shop-events.js';
import type { CreateTicket, RepriceTicket } from './ticket-requests.js';
import type { Ticket } from './ticket.js';
import { TicketsRepository } from './tickets.repository.js';

/** How often a change is retried after a conflict, if the caller has named no version. */
const attempts = 20;

/** The operations on tickets. Each change and its event are one transaction. */
@Injectable()
export class TicketsService {
  constructor(
    private readonly database: Database,
    private readonly tickets: TicketsRepository,
    private readonly outbox: StanOutbox<ShopEvents, Queryable>,
  ) {}

  async list(): Promise<Ticket[]> {
    return this.tickets.list(this.database);
  }

  async find(id: string): Promise<Ticket> {
    return this.existing(this.database, id);
  }

  async create({ id = randomUUID(), title, price }: CreateTicket): Promise<Ticket> {
    return this.database.transaction(async (transaction) => {
      const ticket: Ticket = { id, version: 0, title, price, orderId: null };
      if (!(await this.tickets.insert(transaction, ticket))) return this.sameTicket(transaction, ticket);
      await this.outbox.add(transaction, 'ticket:created', { id, version: 0, title, price }, { key: id });
      return ticket;
    });
  }

  async reprice(id: string, { price, version }: RepriceTicket): Promise<Ticket> {
    for (let attempt = 1; attempt <= attempts; attempt += 1) {
      const changed = await this.tryReprice(id, price, version);
      if (changed) return changed;
      if (version !== undefined) break;
    }
    throw new ConflictException(`somebody else changed ticket ${id} meanwhile`);
  }

  /** Reserves the ticket for an order. The events about a ticket are handled in order, so it is free. */
  async reserve(transaction: Queryable, ticketId: string, orderId: string): Promise<void> {
    const ticket = await this.locked(transaction, ticketId);
    if (ticket.orderId !== null) throw new Error(`ticket ${ticketId} is held by order ${ticket.orderId}`);
    await this.change(transaction, { ...ticket, orderId });
  }

  /** Releases the ticket from its order. */
  async release(transaction: Queryable, ticketId: string, orderId: string): Promise<void> {
    const ticket = await this.locked(transaction, ticketId);
    if (ticket.orderId !== orderId) throw new Error(`ticket ${ticketId} is not held by order ${orderId}`);
    await this.change(transaction, { ...ticket, orderId: null });
  }

  /** A repeated request gets the ticket that it created; a request with other data is rejected. */
  private async sameTicket(transaction: Queryable, { id, title, price }: Ticket): Promise<Ticket> {
    const earlier = await this.existing(transaction, id);
    if (earlier.title === title && earlier.price === price) return earlier;
    throw new ConflictException(`the id ${id} belongs to a ticket with another title or price; use a new id`);
  }

  private async tryReprice(id: string, price: number, version: number | undefined): Promise<Ticket | undefined> {
    return this.database.transaction(async (transaction) => {
      const ticket = await this.existing(transaction, id);
      if (ticket.orderId !== null) throw new ConflictException(`ticket ${id} is reserved or sold; its price stands`);
      if (version !== undefined && ticket.version !== version) return undefined;
      return this.change(transaction, { ...ticket, price }).catch(undefinedWhenOutdated);
    });
  }

  private async change(transaction: Queryable, changed: Ticket): Promise<Ticket> {
    const next = { ...changed, version: changed.version + 1 };
    if (!(await this.tickets.replace(transaction, next))) throw new OutdatedVersionError(next.id, changed.version);
    await this.outbox.add(transaction, 'ticket:updated', next, { key: next.id });
    return next;
  }

  /** Locked until the transaction ends, so that a concurrent price change does not make an event fail. */
  private async locked(transaction: Queryable, id: string): Promise<Ticket> {
    await this.tickets.lock(transaction, id);
    return this.existing(transaction, id);
  }

  private async existing(on: Queryable, id: string): Promise<Ticket> {
    const ticket = await this.tickets.find(on, id);
    if (!ticket) throw new NotFoundException(`there is no ticket ${id}`);
    return ticket;
  }
}

function undefinedWhenOutdated(error: unknown): undefined {
  if (error instanceof OutdatedVersionError) return undefined;
  throw error;
}

/** The ticket has changed since it was read; the change has to be decided again. */
class OutdatedVersionError extends Error {
  override readonly name = 'OutdatedVersionError';

  constructor(id: string, version: number) {
    super(`ticket ${id} is no longer at version ${version}`);
  }
}
