import { UsePipes, ValidationPipe } from '@nestjs/common';

/** Validates the HTTP requests of a controller. A global pipe would also run for events, which their contract validates. */
export function ValidateRequests(): ClassDecorator {
  return UsePipes(new ValidationPipe({ transform: true, whitelist: true }));
}
