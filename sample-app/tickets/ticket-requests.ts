import { IsInt, IsNumber, IsOptional, IsString, Length, Matches, Max, Min } from 'class-validator';
import { Uuid } from '../service/validate-requests.js';

/** The largest value that the column can store. */
const highestPrice = 9_999_999_999.99;
/** Postgres stores neither NUL nor half of a character. */
const storableText = /^[^\0\p{Cs}]*$/u;

/** Body of `POST /tickets`. */
export class CreateTicket {
  /** Lets the caller repeat the request safely: the same id makes only one ticket. */
  @IsOptional()
  @Uuid()
  readonly id?: string;

  @IsString()
  @Length(1, 80, { message: 'give the ticket a title of 1 to 80 characters' })
  @Matches(storableText, { message: 'title must not have a NUL or half of a character in it' })
  readonly title!: string;

  @IsNumber({ maxDecimalPlaces: 2 })
  @Min(0)
  @Max(highestPrice)
  readonly price!: number;
}

/** Body of `PATCH /tickets/:id`. */
export class RepriceTicket {
  @IsNumber({ maxDecimalPlaces: 2 })
  @Min(0)
  @Max(highestPrice)
  readonly price!: number;

  /** The version that the caller has seen: the request fails if the ticket has changed since. */
  @IsOptional()
  @IsInt()
  @Min(0)
  readonly version?: number;
}
