import { EventEmitter } from 'node:events';
import { expect, it, vi } from 'vitest';
import { instrumentPgPool, watchPgPool } from '../../../../../lib/stores/postgres/transactions/instrument-pool.js';

it.each([
  { state: 'idle', status: 'I', closes: 0 },
  { state: 'in a transaction', status: 'T', closes: 1 },
  { state: 'running a statement', status: null, closes: 1 },
])('a pg-native client that is released while $state is closed $closes times', ({ status, closes }) => {
  const pool = new EventEmitter();
  // Unlike pg's own client, it has no `readyForQuery`.
  const client = { getTransactionStatus: () => status, end: vi.fn(() => Promise.resolve()) };
  instrumentPgPool(pool);
  pool.emit('release', undefined, client);
  expect(client.end).toHaveBeenCalledTimes(closes);
});

it('a mock of a pool keeps its spy as connect()', () => {
  const connect = vi.fn();
  const pool = { connect, on: vi.fn() };
  watchPgPool(pool);
  expect(pool.connect).toBe(connect);
});
