import { applyDecorators, UsePipes, ValidationPipe } from '@nestjs/common';
import { Transform } from 'class-transformer';
import { IsUUID } from 'class-validator';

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
