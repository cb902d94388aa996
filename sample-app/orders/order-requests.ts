import { IsInt, Max, Min } from 'class-validator';
import { Omittable, Price, Uuid } from '../service/validate-requests.js';

/** The longest time for which an unpaid order reserves its ticket, and the default. */
export const maxPaymentSeconds = 900;

/** Body of `POST /orders`. */
export class PlaceOrder {
  /** Lets the caller repeat the request safely: the same id makes only one order. */
  @Omittable()
  @Uuid()
  readonly id?: string;

  @Uuid()
  readonly ticketId!: string;

  /** The price that the buyer has seen: the request fails if this service knows another. */
  @Omittable()
  @Price()
  readonly price?: number;

  @Omittable()
  @IsInt()
  @Min(1)
  @Max(maxPaymentSeconds)
  readonly payWithinSeconds?: number;
}
