import { applyDecorators, UsePipes, ValidationPipe } from '@nestjs/common';
import { Transform } from 'class-transformer';
import { IsUUID, Max, Min, ValidateBy, ValidateIf } from 'class-validator';

/** The largest value that a price column can store. */
const highestPrice = 9_999_999_999.99;

/** Validates the HTTP requests of a controller. A global pipe would also run for events, which their contract validates. */
export function ValidateRequests(): ClassDecorator {
  return UsePipes(new ValidationPipe({ transform: true, whitelist: true }));
}

/**
 * Accepts a UUID in either case, and converts it to lower case, as Postgres returns it. Otherwise the events of one ticket
 * would have two version keys, and the later events would stay parked.
 */
export function Uuid(): PropertyDecorator {
  return applyDecorators(
    Transform(({ value }: { value: unknown }) => (typeof value === 'string' ? value.toLowerCase() : value)),
    IsUUID(),
  );
}

/** Lets a field be omitted. `@IsOptional()` would also accept `null`, for which no default value applies. */
export function Omittable(): PropertyDecorator {
  return ValidateIf((_, value) => value !== undefined);
}

/** An amount in whole cents. `@IsNumber({ maxDecimalPlaces })` throws for a number such as 1e-7. */
export function Price(): PropertyDecorator {
  const validator = {
    validate: (value: unknown) => typeof value === 'number' && Number(value.toFixed(2)) === value,
    defaultMessage: () => '$property must be a number with at most two decimal places',
  };
  return applyDecorators(ValidateBy({ name: 'isPrice', validator }), Min(0), Max(highestPrice));
}
