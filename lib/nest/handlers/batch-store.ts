import { types } from 'node:util';

import { NoReplicaSetError, StoreSchemaError } from '../../core/errors/stores-and-tools.js';
import type { ResolvedServerOptions } from '../../core/options/server-and-client.js';
import type { StanEventStore } from '../../core/store/event-store.js';
import { isDoneWithin } from '../../core/util/clock.js';
import type { NestModules } from '../patches/registration.js';
import { StanBatch } from '../stan-batch.js';
import { assertHandlerSetup, requireStore } from './resolve-store.js';

/**
 * Prepares the event store at the start if a batch of the app needs it, and returns it. A database that is down or silent does
 * not fail the start: the first `add()` prepares it again.
 * @throws StoreSchemaError (STAN_STORE_SCHEMA), NoReplicaSetError (STAN_NO_REPLICA_SET)
 */
export async function prepareBatchStore(
  modules: NestModules | undefined,
  options: Pick<ResolvedServerOptions, 'store' | 'connection'>,
): Promise<StanEventStore | undefined> {
  if (options.store === undefined || modules === undefined || !hasInboxBatch(modules)) return undefined;
  const store = requireStore(options, 'the option inbox of a StanBatch');
  assertHandlerSetup(store);
  const preparing = store.prepare().catch((error: unknown) => {
    if (error instanceof StoreSchemaError || error instanceof NoReplicaSetError) throw error;
  });
  if (await isDoneWithin(options.connection.connectTimeoutMs, preparing)) await preparing;
  return store;
}

/** Finds batches that are providers, or properties of a controller or provider. It runs none of the app's getters or proxies. */
function hasInboxBatch(modules: NestModules): boolean {
  const isInspectable = (value: unknown): value is object =>
    typeof value === 'object' && value !== null && !types.isProxy(value);
  return [...modules.values()]
    .flatMap(({ controllers, providers }) => [...controllers.values(), ...providers.values()])
    .map(({ instance }) => instance)
    .filter(isInspectable)
    .flatMap((instance) => [
      instance,
      ...Object.values(Object.getOwnPropertyDescriptors(instance)).map(({ value }): unknown => value),
    ])
    .some((value) => isInspectable(value) && value instanceof StanBatch && value.hasInbox);
}
