import { Transform } from 'class-transformer';
import { IsInt, IsString, Length, Matches, Min } from 'class-validator';
import { Omittable, Price, Uuid } from '../service/validate-requests.js';

/** Postgres stores neither NUL nor half of a character. */
const storableText = /^[^\0\p{Cs}]*$/u;

/** Body of `POST /tickets`. */
export class CreateTicket {
  /** Lets the caller repeat the request safely: the same id makes only one ticket. */
  @Omittable()
  @Uuid()
  readonly id?: string;

  @Transform(({ value }: { value: unknown }) => (typeof value === 'string' ? value.trim() : value))
  @IsString()
  @Length(1, 80, { message: 'give the ticket a title of 1 to 80 characters' })
  @Matches(storableText, { message: 'title must not have a NUL or half of a character in it' })
  readonly title!: string;

  @Price()
  readonly price!: number;
}

/** Body of `PATCH /tickets/:id`. */
export class RepriceTicket {
  @Price()
  readonly price!: number;

  /** The version that the caller has seen: the request fails if the ticket has changed since. */
  @Omittable()
  @IsInt()
  @Min(0)
  readonly version?: number;
}
