import { Controller } from '@nestjs/common';
import { Ctx, Payload } from '@nestjs/microservices';
import { StanContext, StanEventPattern, StanOutbox } from 'nestjs-stan';

/** Each customer chooses when they get a statement of their account. */
@Controller()
export class Statements {
  constructor(private readonly outbox: StanOutbox) {}

  /** Call it in the transaction that saves the customer's settings. It replaces their previous choice. */
  async choose(tx: unknown, customer: string, cron: string, timeZone: string): Promise<void> {
    await this.outbox.add(tx, 'statement.due', { customer }, { id: customer, cron, timeZone });
  }

  // A statement covers everything up to its due time, so one run makes up for any that a downtime has skipped.
  @StanEventPattern('statement.due', { inbox: { id: 'header' } })
  async create(@Payload() { customer }: { customer: string }, @Ctx() context: StanContext): Promise<void> {
    await this.outbox.add(context.getTransaction(), 'statement.created', { customer, until: context.getDueAt() });
  }

  @StanEventPattern('account.suspended', { inbox: { id: 'header' } })
  async stop(@Payload() { customer }: { customer: string }, @Ctx() context: StanContext): Promise<void> {
    await this.outbox.cancel(context.getTransaction(), 'statement.due', customer);
  }
}
