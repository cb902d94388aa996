import { encodeDeadLetter, encodePayload } from '../../lib/core/dead-letters/dead-letter.js';
import type { DeadLetter } from '../../lib/core/dead-letters/dead-letter.js';

export function createDeadLetterBytes(fields: Partial<DeadLetter>): Buffer {
  return encodeDeadLetter({
    version: 1,
    subject: 'ticket:created',
    sequence: 1,
    timestamp: '2026-01-01T00:00:00.000Z',
    deliveries: 5,
    failedAt: '2026-01-01T00:01:00.000Z',
    error: {
      name: 'TypeError',
      message: 'price is missing',
      stack: 'TypeError: price is missing\n    at Tickets.created',
    },
    handler: 'Tickets.created',
    service: 'orders',
    clientId: 'orders-0',
    payload: encodePayload(Buffer.from('{}')),
    ...fields,
  });
}
