import { expect, it } from 'vitest';
import { maskSnapshot } from '../../../../lib/admin/doctor/mask-snapshot.js';
import { examine } from '../../../../lib/admin/doctor/rules.js';
import { EventView } from '../../../../lib/admin/shared/event-view.js';
import { MaskReader } from '../../../../lib/admin/shared/mask-reader.js';
import { toStallProblem } from '../../../../lib/core/reports/problems.js';
import { createRedactingView } from '../../../support/redacting-view.js';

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
  parked: [{ consumer: 'orders', stream: 'a', key: error, version: 1, attempts: 1, ageMs: 1, lastError: error }],
} as never;

it('without payloads, removes every error text and key from a snapshot, and keeps its findings', async () => {
  const view = new EventView({ payload: (data) => data, headers: (headers) => headers, hidesPayloads: true }, 1);
  const hidden = await maskSnapshot({ view, masks: new MaskReader(undefined as never, view) }, snapshot);
  expect(JSON.stringify(examine(snapshot))).toContain(error);
  expect(JSON.stringify([hidden, [...hidden.retries!], examine(hidden)])).not.toContain(error);
  expect(examine(hidden).map(({ rule }) => rule)).toEqual(examine(snapshot).map(({ rule }) => rule));
});

it('with the default names, shows no error or key of a handler whose event cannot be read', async () => {
  const stall = { work: 'its handler', forMs: 1_000, cause: 'event 1 keeps failing' };
  const problems = [
    toStallProblem({ subject: 'orders.*', sequence: 1 }, { ...stall, lastError: error }),
    toStallProblem({}, stall),
    { kind: 'store', cause: `events are redelivered until the event store works: params: ${error}` },
    { kind: 'missing-version', cause: `version 1 of order "${error}" is missing` },
    { kind: 'rate-limiter', cause: 'it fails: timeout' },
  ];
  const instances = snapshot.instances.map((instance) => ({ ...instance, problems }));
  const view = createRedactingView();
  const masks = new MaskReader({ channels: () => Promise.reject(new Error('the broker is down')) } as never, view);
  const hidden = await maskSnapshot({ view, masks }, { ...snapshot, instances, outboxes: [] });
  expect(JSON.stringify([hidden, [...hidden.retries!]])).not.toContain(error);
  expect(hidden.instances![0].problems!.map(({ cause }) => cause)).toEqual([
    problems[0].cause.replace(error, '[hidden]'),
    problems[1].cause,
    'events are redelivered until the event store works: [hidden]',
    "missing-version: see the service's log",
    problems[4].cause,
  ]);
});
