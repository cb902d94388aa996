/** An order, as stored and as returned over HTTP. */
export interface Order {
  readonly id: string;
  /** 0 when it was placed, 1 when it was cancelled. */
  readonly version: number;
  readonly status: 'created' | 'cancelled';
  readonly ticketId: string;
  /** What the ticket cost when the order was placed. */
  readonly price: number;
  /** An order that expires is also cancelled. */
  readonly payment: 'unpaid' | 'paid' | 'expired';
  /** When it expires unless it is paid; null if it never expires. */
  readonly expiresAt: Date | null;
}
