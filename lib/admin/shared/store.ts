import { AdminError } from '../../core/errors/admin.js';
import { errorText } from '../../core/errors/describe.js';
import { InvalidOptionError } from '../../core/errors/options.js';
import type { ParkedContent, ParkedEntity, ParkedFilter, StoreAdmin } from '../../core/store/store-admin.js';
import { Deadline } from './deadline.js';

/** An event store whose calls have a time limit and fail with an `AdminError`. */
export class Store {
  readonly name: string;
  /** Calls that have timed out and still hold a connection, which may belong to the app's pool. */
  private overdueCount = 0;

  constructor(
    private readonly admin: StoreAdmin,
    private readonly timeoutMs: number,
  ) {
    this.name = admin.name ?? 'the event store';
  }

  read<T>(work: (admin: StoreAdmin) => Promise<T>, timeoutMs = this.timeoutMs): Promise<T> {
    return this.run('read', work, timeoutMs);
  }

  write<T>(work: (admin: StoreAdmin) => Promise<T>, timeoutMs = this.timeoutMs): Promise<T> {
    return this.run('changed', work, timeoutMs);
  }

  async listParked(filter: ParkedFilter, limit: number): Promise<ReadableEntity[]> {
    const entities = await this.read((admin) => admin.listParked(filter, limit));
    return entities.map((entity) => ({
      ...entity,
      readParked: () => this.read(async (admin) => admin.readParked?.(entity)),
    }));
  }

  private async run<T>(verb: string, work: (admin: StoreAdmin) => Promise<T>, timeoutMs: number): Promise<T> {
    try {
      if (this.overdueCount >= maxOverdueCalls) throw new Error('it has not responded to earlier queries');
      const result = work(this.admin);
      if (await new Deadline(timeoutMs).waitFor(result)) return await result;
      this.overdueCount += 1;
      void result.catch(() => undefined).then(() => (this.overdueCount -= 1));
      throw new Error(`no response within ${timeoutMs} ms`);
    } catch (cause) {
      if (cause instanceof AdminError || cause instanceof InvalidOptionError) throw cause;
      // A statement that timed out or lost its connection keeps running in the database.
      const caveat = verb === 'changed' ? ' (if it did not respond, the change may still take effect)' : '';
      const message = `${this.name} cannot be ${verb}: ${errorText(cause)}${caveat}`;
      throw new AdminError('STAN_UNAVAILABLE', message, { cause });
    }
  }
}

export interface ReadableEntity extends ParkedEntity {
  readonly readParked: () => Promise<ParkedContent | undefined>;
}

const maxOverdueCalls = 3;
