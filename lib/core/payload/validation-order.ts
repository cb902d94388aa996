import { ignoreRejection } from '../errors/describe.js';
import { setImmediate } from '../util/clock.js';

/**
 * Settles a handler's validations in the order in which they began. Even without I/O their duration varies: an event that is
 * upcast takes longer, and would be overtaken. A validation that outlasts the turn of the event loop holds up no other.
 */
export class ValidationOrder {
  private last: Promise<void> | undefined;
  private turnEnded: Promise<void> | undefined;

  keep(result: unknown): unknown {
    const ordered = this.last === undefined ? result : this.after(this.last, result);
    if (!(ordered instanceof Promise)) return ordered;
    const forget = (): void => {
      if (this.last === settled) this.last = undefined;
    };
    const settled = ordered.then(forget, forget);
    this.last = settled;
    return ordered;
  }

  private after(previous: Promise<void>, result: unknown): Promise<unknown> {
    ignoreRejection(result);
    this.turnEnded ??= new Promise((resolve) =>
      setImmediate(() => {
        this.turnEnded = undefined;
        resolve();
      }),
    );
    return Promise.race([previous, this.turnEnded]).then(() => result);
  }
}
