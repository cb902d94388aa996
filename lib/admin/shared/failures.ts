import { getCauseChain } from '../../core/errors/cause-chain.js';
import { errorText } from '../../core/errors/describe.js';
import { InvalidOptionError } from '../../core/errors/options.js';
import { JetStreamApiError } from '../../drivers/jetstream/connection/jetstream-api.js';
import { ReadError } from '../../drivers/shared/read-events.js';
import type { UnavailableSource } from '../api/common.js';
import type { Store } from './store.js';

/** Collects the sources that fail during one call, so that the others can still be read. */
export class Failures {
  readonly list: UnavailableSource[] = [];
  private firstError: unknown;

  /** For the `onUnavailable` of a `ChannelSource`. */
  readonly onUnavailable = (name: string): void => {
    this.add({ source: 'stream', name, message: `no server that has ${name} is available` });
  };

  /** For `Session.channels()`. */
  readonly onStandby = (message: string): void => {
    this.add({ source: 'broker', name: 'the channels', message, isStandby: true });
  };

  /** Resolves with `undefined` if `work` fails. */
  async attempt<T>(source: UnavailableSource['source'], name: string, work: () => Promise<T>): Promise<T | undefined> {
    try {
      return await work();
    } catch (error) {
      if (error instanceof InvalidOptionError) throw error;
      this.firstError ??= error;
      this.add({ source, name, message: errorText(error), ...(isForbiddenByDatabase(error) && { isForbidden: true }) });
      return undefined;
    }
  }

  /** The results of the stores that respond, except `undefined`. */
  async readStores<T>(stores: readonly Store[], work: (store: Store) => Promise<T>): Promise<NonNullable<T>[]> {
    const results = await Promise.all(stores.map((store) => this.attempt('store', store.name, () => work(store))));
    return results.filter((result) => result !== undefined) as NonNullable<T>[];
  }

  throwIfAny(): void {
    if (this.firstError !== undefined) throw this.firstError as Error;
  }

  add(failure: UnavailableSource): void {
    if (!this.list.some(({ message }) => message === failure.message)) this.list.push(failure);
  }
}

/** Postgres's `insufficient_privilege`, MongoDB's `Unauthorized`, and the code that Atlas uses in its place. */
const permissionCodes: readonly unknown[] = ['42501', 13, 8_000];

function isForbiddenByDatabase(error: unknown): boolean {
  return getCauseChain(error).some((link) => permissionCodes.includes((link as { code?: unknown } | null)?.code));
}

/** The errors of a failing broker that are not a `StanError`. */
export function isBrokerFailure(error: unknown): error is Error {
  return error instanceof ReadError || error instanceof JetStreamApiError;
}

/** Adds the source and the remedy to a `JetStreamApiError`, whose message is only the server's reply. */
export function describeBrokerFailure(error: Error): string {
  if (!(error instanceof JetStreamApiError)) return error.message;
  const { advice } = error.classification;
  return `JetStream: ${error.message}${advice === undefined ? '' : `; ${advice}`}`;
}

export function describeLeftOut(name: string): string {
  return `left out: ${name}, whose servers are down`;
}
