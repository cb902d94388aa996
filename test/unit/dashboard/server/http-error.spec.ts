// @module-tag slow
import { describe, expect, it } from 'vitest';
import { toHttpError } from '../../../../lib/dashboard/server/http-error.js';
import { JetStreamApiError } from '../../../../lib/drivers/jetstream/connection/jetstream-api.js';
import { ReadError } from '../../../../lib/drivers/shared/read-events.js';

describe('toHttpError', () => {
  it.each([new ReadError('the connection was lost'), new JetStreamApiError('no response to STREAM.NAMES', 503)])(
    'reports a failure of the broker as 503 with its cause: $message',
    (error) => {
      expect(toHttpError(error)).toMatchObject({ status: 503, code: 'STAN_UNAVAILABLE', message: error.message });
    },
  );

  it('hides an unexpected error from the client', () => {
    expect(toHttpError(new TypeError('x is undefined'))).toBeUndefined();
  });
});
