import { ConsoleLogger, Logger } from '@nestjs/common';
import { afterEach, beforeEach, expect, it } from 'vitest';

import type { DriverEvent } from '../../../../lib/core/driver/driver.js';
import { ClientStan, ConnectTimeoutError, StanClosedError } from '../../../../lib/index.js';
import { logParkingEvent } from '../../../../lib/nest/listeners/log-events.js';
import { FakeDriver } from '../../../support/fake-driver.js';
import { eventually } from '../../../support/wait.js';

/** The calls to a third-party logger: the level, and an object with message and fields. */
const logged: [level: string, line: unknown][] = [];

beforeEach(() => {
  logged.length = 0;
  const keep =
    (level: string) =>
    (line: unknown): void =>
      void logged.push([level, line]);
  Logger.overrideLogger({ log: keep('log'), warn: keep('warn'), error: keep('error'), debug: keep('debug') });
});
afterEach(() => Logger.overrideLogger(new ConsoleLogger()));

function startClient(): { client: ClientStan; driver: FakeDriver } {
  const driver = new FakeDriver({ acksAtOnce: true });
  const client = new ClientStan({ clusterId: 'test-cluster', clientId: 'tickets-0', logFields: true }, () => driver);
  client.onApplicationBootstrap();
  return { client, driver };
}

const error = new StanClosedError('publish');
const lost = { code: 'STAN_CLOSED' };

it.each<[DriverEvent, string, Record<string, unknown>]>([
  [
    {
      type: 'connectAttemptFailed',
      attempt: 2,
      retryInMs: 50,
      error: new ConnectTimeoutError(['nats://stan:4222'], 10),
    },
    'warn',
    { attempt: 2, retryInMs: 50, code: 'STAN_CONNECT_TIMEOUT' },
  ],
  [
    { type: 'subscribeAttemptFailed', subject: 'ticket:created', attempt: 1, retryInMs: 50, error },
    'warn',
    { ...lost, subject: 'ticket:created', attempt: 1, retryInMs: 50 },
  ],
  [{ type: 'transportLost' }, 'warn', {}],
  [{ type: 'serverSilent' }, 'warn', {}],
  [{ type: 'serverAnswered', silentMs: 7 }, 'log', { downMs: 7 }],
  [{ type: 'sessionLost', error }, 'warn', lost],
  [{ type: 'warning', error }, 'warn', lost],
  [{ type: 'sessionRestored', downMs: 9, attempts: 3, serverChanged: true }, 'log', { downMs: 9, attempt: 3 }],
  [{ type: 'gaveUp', error }, 'error', lost],
])("logs $type with the connection's owner and its details as fields", (event, level, fields) => {
  const { driver } = startClient();
  driver.emit(event);
  expect(logged).toHaveLength(1);
  const [[loggedLevel, line]] = logged as [[string, Record<string, unknown>]];
  expect(loggedLevel).toBe(level);
  expect({ ...line }).toEqual({
    message: expect.any(String) as string,
    clientId: 'tickets-0',
    event: event.type,
    ...fields,
  });
});

it('logs each new reason for failed attempts, and the 1st, 2nd, 4th and 8th repeat of a reason', () => {
  const { driver } = startClient();
  const failed = { type: 'subscribeAttemptFailed', subject: 'orders', retryInMs: 50, error } as const;
  for (let attempt = 1; attempt <= 10; attempt += 1) driver.emit({ ...failed, attempt, isRepeated: attempt > 1 });
  driver.emit({ ...failed, attempt: 11, isRepeated: false });
  expect(logged.map(([, line]) => (line as { attempt: number }).attempt)).toEqual([1, 2, 4, 8, 11]);
});

it('does not log status changes, but logs a restored transport', () => {
  const { driver } = startClient();
  driver.emit({ type: 'status', status: 'connected' });
  expect(logged).toEqual([]);
  driver.emit({ type: 'transportRestored' });
  expect(logged).toMatchObject([['log', { message: 'connected to the server again' }]]);
});

it('logs a failed emit without a subscriber with its subject and error as fields', async () => {
  const { client } = startClient();
  client.emit('not a subject', 1);
  await eventually(() => logged.length === 1);
  const [[level, line]] = logged as [[string, Record<string, unknown>]];
  expect(level).toBe('error');
  expect({ ...line }).toEqual({
    message: expect.stringContaining('an event for "not a subject" is not known to be stored') as string,
    subject: 'not a subject',
    clientId: 'tickets-0',
    event: 'publishError',
    code: 'STAN_INVALID_SUBJECT',
  });
});

it.each([
  ['counted', 'was parked, and has now been applied'],
  ['stale', 'was parked, and is now dropped as stale'],
] as const)('logs a parked event with the outcome %s as "%s"', (outcome, text) => {
  const event = { handler: 'Copies.update', subject: 'updated', sequence: 7, stream: 'ticket', key: 'a', version: 2 };
  logParkingEvent(new Logger(), { type: 'unparked', outcome, ...event });
  expect(logged).toEqual([['debug', `Copies.update: event 7 of "updated" (version 2 of ticket "a") ${text}`]]);
});
