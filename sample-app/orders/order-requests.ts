import { IsInt, IsOptional, Max, Min, ValidateIf } from 'class-validator';
import { Uuid } from '../service/validate-requests.js';

/** The longest time for which an unpaid order reserves its ticket, and the default. */
export const maxPaymentSeconds = 900;

/** Body of `POST /orders`. */
export class PlaceOrder {
  /** Lets the caller repeat the request safely: the same id makes only one order. */
  @IsOptional()
  @Uuid()
  readonly id?: string;

  @Uuid()
  readonly ticketId!: string;

  @ValidateIf((_, value) => value !== undefined)
  @IsInt()
  @Min(1)
  @Max(maxPaymentSeconds)
  readonly payWithinSeconds?: number;
}
