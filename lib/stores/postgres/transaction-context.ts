import { AsyncLocalStorage } from 'node:async_hooks';

import type { ConnectionGuard } from './connection-guard.js';

/**
 * Set within a transaction of the store: to `true` while it has no guard. It serves two purposes, since before Node 24 each
 * `AsyncLocalStorage` slows down every promise of the process.
 */
export const transactionContext = new AsyncLocalStorage<ConnectionGuard | true>();
