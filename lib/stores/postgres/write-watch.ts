import { isUnfinished } from '../../core/errors/delivery.js';
import { OutsideWriteError } from '../../core/errors/stores-and-tools.js';
import { findWrite } from './find-write.js';
import type { TransactionTracker } from './transaction-tracker.js';

/** One run of a handler, which may write only through the connection of its transaction. */
export class WriteWatch {
  private state: 'running' | 'returned' | 'ended' = 'running';
  private refusal: OutsideWriteError | undefined;
  private readonly joined = new Set<Promise<unknown>>();

  /** @param pool - the identity of the store's pool */
  constructor(
    readonly tracker: TransactionTracker,
    private readonly pool: object | undefined,
    private readonly handlerName: string,
    readonly onEscape: (write: string, table?: string) => void,
  ) {}

  get isRunning(): boolean {
    return this.state !== 'ended';
  }

  /** Rejects if a statement was refused, even if the handler has caught that error or its library has wrapped it. */
  async run(handler: () => Promise<void>): Promise<void> {
    try {
      await handler();
      this.state = 'returned';
      // The loop also visits calls that join in the meantime.
      for (const call of this.joined) await call;
    } catch (error) {
      if (isUnfinished(error)) throw error;
      // Their writes would fail after the rollback, and nothing may be there to catch that.
      for (const call of this.joined) await call.catch(() => undefined);
      throw this.refusal ?? error;
    } finally {
      this.state = 'ended';
    }
    if (this.refusal !== undefined) throw this.refusal;
  }

  /** Makes the run wait for a call that uses its transaction. It fails the run only if it fails after the handler has returned. */
  join(call: Promise<unknown>): void {
    const leave = (): void => {
      if (this.state === 'running') this.joined.delete(call);
    };
    this.joined.add(call);
    call.then(leave, leave);
  }

  /** Checks a statement for another connection. Returns the error to refuse it with, if it is a write or a BEGIN. */
  check(text: string, pool: object): OutsideWriteError | undefined {
    const write = pool === this.pool ? findWrite(text) : undefined;
    if (write === undefined) return undefined;
    const createError = () => new OutsideWriteError(this.handlerName, write.command, write.table);
    // The library gets its own instance, since Knex adds the statement and its values to the message.
    this.refusal ??= createError();
    return createError();
  }
}
