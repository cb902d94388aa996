import { Controller } from '@nestjs/common';
import { Payload } from '@nestjs/microservices';
import { defineRequests } from 'nestjs-stan';
import { z } from 'zod';
import { Accounts, CardDeclinedError, PaymentProvider } from './stand-ins.js';

/** Shared with the callers, such as the service behind a "pay now" button. */
export const payments = defineRequests({
  'overdue.pay': {
    request: z.object({ customer: z.string() }),
    reply: z.object({ invoiceId: z.string() }),
    errors: { NOT_FOUND: z.object({}), DECLINED: z.object({ reason: z.string() }) },
  },
});

@Controller()
export class Payments {
  constructor(
    private readonly accounts: Accounts,
    private readonly provider: PaymentProvider,
  ) {}

  @payments.MessagePattern('overdue.pay')
  async pay(@Payload() { customer }: { customer: string }): Promise<{ invoiceId: string }> {
    const invoice = this.accounts.findOverdue(customer);
    if (invoice === undefined) throw payments.error('overdue.pay', 'NOT_FOUND', {});
    try {
      await this.provider.charge(invoice);
    } catch (error) {
      // Any other error, such as an outage of the provider, is a failure of this service.
      if (!(error instanceof CardDeclinedError)) throw error;
      throw payments.error('overdue.pay', 'DECLINED', { reason: error.reason });
    }
    this.accounts.markPaid(invoice);
    return { invoiceId: invoice.id };
  }
}
