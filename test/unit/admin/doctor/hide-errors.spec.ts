import { expect, it } from 'vitest';
import { hideErrors } from '../../../../lib/admin/doctor/hide-errors.js';
import { examine } from '../../../../lib/admin/doctor/rules.js';

const error = 'S3CR3T';
const where = { service: 'orders', subject: 'paid' };
const snapshot = {
  channels: [],
  unavailable: [],
  deadLetters: new Map(),
  pauses: new Map(),
  failing: [{ ...where, sequence: 1, deliveries: 5, maxDeliveries: 5, canDeadLetter: true, error }],
  instances: [
    {
      services: ['orders'],
      handlers: [{ ...where, throttle: { leftMs: 1, isStalled: false, error } }],
      problems: [{ ...where, kind: 'rate-limiter', handler: 'Orders.paid', cause: `it fails: ${error}` }],
    },
  ],
  retries: new Map([['a', { count: 1, newest: { ...where, error } }]]),
  outboxes: [{ service: 'orders', waiting: 0, refused: 1, later: 0, oldestMs: 0, error }],
  parked: [{ consumer: 'orders', stream: 'a', key: 'b', version: 1, attempts: 1, ageMs: 1, lastError: error }],
} as never;

it('removes every error text from a snapshot, and keeps its findings', () => {
  const hidden = hideErrors(snapshot);
  expect(JSON.stringify(examine(snapshot))).toContain(error);
  expect(JSON.stringify([hidden, [...hidden.retries!], examine(hidden)])).not.toContain(error);
  expect(examine(hidden).map(({ rule }) => rule)).toEqual(examine(snapshot).map(({ rule }) => rule));
});
