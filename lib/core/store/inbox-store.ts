import { InvalidOptionError } from '../errors/options.js';
import { StanEventStore } from './event-store.js';
import type { Advance, EntityVersion, ParkedEvent, ParkedGap, ParkedStream } from './event-store.js';

/**
 * The base class of a custom event store that has only an inbox: implement `transaction()`, `recordInbox()` and
 * `prune()`, and test it with `inboxContract()` from `nestjs-stan/testing`. A handler with the option `version` fails
 * the start.
 * @publicApi
 */
export abstract class StanInboxStore<Tx = unknown> extends StanEventStore<Tx> {
  advance(): Promise<Advance> {
    return this.rejectVersions();
  }

  park(): Promise<boolean> {
    return this.rejectVersions();
  }

  takeParked(): Promise<ParkedEvent | undefined> {
    return this.rejectVersions();
  }

  failParked(): Promise<void> {
    return this.rejectVersions();
  }

  skip(): Promise<void> {
    return this.rejectVersions();
  }

  retryParked(): Promise<number> {
    return Promise.resolve(0);
  }

  dueParked(): Promise<EntityVersion[]> {
    return Promise.resolve([]);
  }

  listParked(): Promise<ParkedEvent[]> {
    return Promise.resolve([]);
  }

  gaps(): Promise<ParkedGap[]> {
    return Promise.resolve([]);
  }

  parkedByStream(): Promise<ParkedStream[]> {
    return Promise.resolve([]);
  }

  private rejectVersions(): Promise<never> {
    return Promise.reject(createNoVersionsError(this, 'this operation'));
  }
}

/** @throws InvalidOptionError (STAN_INVALID_OPTION) */
export function assertKeepsVersions(store: StanEventStore | undefined, neededBy: string): void {
  if (store instanceof StanInboxStore) throw createNoVersionsError(store, neededBy);
}

function createNoVersionsError(store: object, neededBy: string): InvalidOptionError {
  const expected = `a StanEventStore that keeps versions, which ${neededBy} needs (a StanInboxStore has only an inbox)`;
  const conflict = `is a StanInboxStore, but ${neededBy} needs a store that keeps versions; use a StanEventStore`;
  return new InvalidOptionError('store', expected, store, { owner: 'ServerStan', conflict });
}
