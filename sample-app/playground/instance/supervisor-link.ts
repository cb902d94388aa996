import type { Faults, MessageFromService, MessageToService } from './service-messages.js';
import { noFaults } from './service-messages.js';

/** The IPC channel from an instance to the process that started it, `npm start`. */
export class SupervisorLink {
  private current: Faults = noFaults;
  private stop: () => Promise<void> = () => Promise.resolve();

  constructor() {
    process.on('message', (message: MessageToService) => {
      if (message.type === 'stop') void this.stop().finally(() => this.close());
      else this.setFaults({ ...this.current, ...message.faults });
    });
    process.once('disconnect', () => void this.stop());
  }

  /** The currently injected faults. */
  get faults(): Faults {
    return this.current;
  }

  /** True if this event has to fail; counts down with each call. */
  takeFailure(): boolean {
    if (this.current.failNext === 0) return false;
    this.setFaults({ ...this.current, failNext: this.current.failNext - 1 });
    return true;
  }

  /** True if this event has to fail permanently; applies to one event. */
  takePoison(): boolean {
    if (!this.current.poison) return false;
    this.setFaults({ ...this.current, poison: false });
    return true;
  }

  send(message: MessageFromService): void {
    // If the link breaks at this moment, the callback gets the error. Without a callback it would be thrown.
    if (process.connected) process.send?.(message, undefined, undefined, () => undefined);
  }

  /** Calls `stop` if the supervisor asks for it or has ended, so that no instance outlives it. */
  onStop(stop: () => Promise<void>): void {
    this.stop = stop;
  }

  /** An open IPC channel would keep the process alive after everything else has been closed. */
  close(): void {
    this.stop = () => Promise.resolve();
    if (process.connected) process.disconnect?.();
  }

  private setFaults(faults: Faults): void {
    this.current = faults;
    this.send({ type: 'faults', faults });
  }
}
