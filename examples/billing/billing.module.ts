import { Controller, Module } from '@nestjs/common';
import type { DynamicModule } from '@nestjs/common';
import { Ctx, Payload } from '@nestjs/microservices';
import { StanContext, StanCron, StanEventPattern, StanModule, StanOutbox, StanTransaction } from 'nestjs-stan';
import type { StanCronEvent, StanServiceOptions } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { Payments, payments } from './payments.js';
import { Renewals } from './renewals.js';
import { Accounts, PaymentProvider } from './stand-ins.js';
import type { Invoice } from './stand-ins.js';
import { Statements } from './statements.js';

const hourMs = 3_600_000;

@Controller()
class Billing {
  constructor(
    private readonly accounts: Accounts,
    private readonly provider: PaymentProvider,
    private readonly outbox: StanOutbox,
  ) {}

  // It bills everything up to `dueAt`, so one run makes up for any number of missed nights.
  @StanCron('billing.nightly', '0 2 * * *', { timeZone: 'Europe/Berlin', inbox: { id: 'header' } })
  async createInvoices(@Payload() { dueAt }: StanCronEvent, @StanTransaction() tx: unknown): Promise<void> {
    for (const invoice of this.accounts.createInvoices(new Date(dueAt)))
      await this.outbox.add(tx, 'invoice.created', invoice, { id: invoice.id });
  }

  @StanEventPattern('invoice.created', {
    rateLimit: 'provider',
    retry: false,
    backoffMs: [hourMs, 24 * hourMs],
    inbox: { id: 'header' },
  })
  async charge(@Payload() invoice: Invoice, @Ctx() context: StanContext): Promise<void> {
    try {
      await this.provider.charge(invoice);
    } catch (error) {
      if (!context.isLastAttempt()) throw error;
      this.accounts.markOverdue(invoice);
      this.accounts.suspend(invoice.customer);
      await this.outbox.cancel(context.getTransaction(), 'renewal.due', invoice.customer);
      await this.outbox.add(context.getTransaction(), 'account.suspended', { customer: invoice.customer });
      return;
    }
    this.accounts.markPaid(invoice);
  }
}

@Module({ controllers: [Statements, Renewals, Billing, Payments] })
export class BillingModule {
  /** One instance of the service. All instances get the same store, limiter, accounts and provider. */
  static register({ accounts, provider, ...options }: BillingOptions): DynamicModule {
    return {
      module: BillingModule,
      imports: [
        StanModule.forRoot({
          service: 'billing',
          driver: jetstream(),
          outbox: true,
          answerRequests: true,
          requests: payments,
          ...options,
        }),
      ],
      providers: [
        { provide: Accounts, useValue: accounts },
        { provide: PaymentProvider, useValue: provider },
      ],
    };
  }
}

interface BillingOptions extends Pick<StanServiceOptions, 'servers' | 'store' | 'rateLimiters'> {
  readonly accounts: Accounts;
  readonly provider: PaymentProvider;
}
