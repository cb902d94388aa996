/* In-memory stand-ins for your tables and for a payment provider. Real tables are written in the handler's transaction. */

export interface Invoice {
  /** Also the provider's idempotency key: a crash between the charge and the commit repeats the request. */
  readonly id: string;
  readonly customer: string;
}

const billingPeriodMs = 30 * 86_400_000;

export class Accounts {
  readonly paid: Invoice[] = [];
  readonly suspended: string[] = [];
  /** By customer. */
  private readonly overdue = new Map<string, Invoice>();

  /** @param renewals - the date of each customer's next invoice */
  constructor(private readonly renewals: Map<string, Date>) {}

  createInvoices(until: Date): Invoice[] {
    const due = [...this.renewals].filter(([, date]) => date <= until);
    for (const [customer, date] of due) this.renewals.set(customer, new Date(date.getTime() + billingPeriodMs));
    return due.map(([customer, date]) => ({ id: `${customer}-${date.toISOString().slice(0, 10)}`, customer }));
  }

  markPaid(invoice: Invoice): void {
    this.paid.push(invoice);
    this.overdue.delete(invoice.customer);
  }

  markOverdue(invoice: Invoice): void {
    this.overdue.set(invoice.customer, invoice);
  }

  findOverdue(customer: string): Invoice | undefined {
    return this.overdue.get(customer);
  }

  suspend(customer: string): void {
    this.suspended.push(customer);
    this.renewals.delete(customer);
  }
}

export class PaymentProvider {
  readonly requests: { readonly invoice: Invoice; readonly atMs: number }[] = [];

  /**
   * @param failures - how many requests fail for each invoice of a customer
   * @param now - the clock for `requests`
   */
  constructor(
    private readonly failures: Readonly<Record<string, number>>,
    private readonly now: () => number = Date.now,
  ) {}

  async charge(invoice: Invoice): Promise<void> {
    const earlier = this.requests.filter((request) => request.invoice.id === invoice.id).length;
    this.requests.push({ invoice, atMs: this.now() });
    if (earlier < (this.failures[invoice.customer] ?? 0)) throw new CardDeclinedError(invoice, 'insufficient funds');
  }
}

export class CardDeclinedError extends Error {
  constructor(
    invoice: Invoice,
    readonly reason: string,
  ) {
    super(`the charge for ${invoice.id} was declined`);
  }
}
