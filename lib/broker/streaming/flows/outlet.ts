import type { FaultPlan } from '../../faults/fault-plan.js';
import type { FaultTarget } from '../../faults/fault-point.js';
import type { Bus } from '../../nats/bus.js';

/** Sends the server's messages, subject to injected faults. */
export class Outlet {
  constructor(
    private readonly bus: Bus,
    private readonly faults: FaultPlan,
  ) {}

  /** Faults match on `target`. Nothing is sent without a subject (a request without a reply inbox). */
  send(target: FaultTarget, subject: string, payload: Uint8Array): void {
    if (this.faults.isEmpty) {
      this.transmit(subject, payload);
      return;
    }
    const copy = Buffer.from(payload); // a fault may hold it back, and payloads are views
    this.faults.apply(target, () => this.transmit(subject, copy));
  }

  private transmit(subject: string, payload: Uint8Array): void {
    if (subject !== '') this.bus.publish({ subject, reply: undefined, payload, headerBytes: 0 });
  }
}
