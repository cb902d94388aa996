import { inspect } from 'node:util';
import { durableQueue } from 'nestjs-stan';
import { MemoryEventStore } from 'nestjs-stan/testing';
import { expect, it } from 'vitest';
import { listenerFor } from '../../../support/contract.js';
import { startFakeApp } from '../../../support/fake-app.js';
import { eventually } from '../../../support/wait.js';

it('logs a failed poll of the event store with its cause, but without the fields of the error', async () => {
  const error = Object.assign(new Error('no reply', { cause: new Error('refused') }), { password: 'S3CR3T' });
  const fail = () => Promise.reject(error);
  const store = Object.assign(new MemoryEventStore(), { assertWritable: fail });
  const lines: unknown[] = [];
  const record = (...args: unknown[]) => void lines.push(args);
  await startFakeApp({
    controllers: [listenerFor('paid', { inbox: { id: 'header' } }, () => undefined)],
    server: { store, subscription: durableQueue('orders') },
    configure: (app) => app.useLogger({ log: record, warn: record, error: record }),
  });
  await eventually(() => inspect(lines).includes('polling the event store failed'));
  expect(inspect(lines, { depth: null })).not.toContain('S3CR3T');
  expect(inspect(lines)).toMatch(/no reply.*refused/);
});
