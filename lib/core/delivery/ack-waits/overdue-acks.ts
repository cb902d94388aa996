import type { EventTable } from '../event-table.js';
import { byTime } from '../tracked-event.js';
import type { TrackedEvent } from '../tracked-event.js';
import type { ConnectionCheck } from './connection-check.js';

/**
 * With `acksOnStart()`, acks a waiting event early if STAN may pass it to another member at any moment [STAN-ACK-13]. Each
 * ack lets in another event, so at most one window waits in this way.
 */
export class OverdueAcks {
  /** The acked events that have not started. */
  private readonly ackedEarly = new Set<TrackedEvent>();

  constructor(
    private readonly maxInFlight: number,
    private readonly table: EventTable,
    private readonly connection: ConnectionCheck,
  ) {}

  /** Returns whether it has acked the event. After a silence or a blocked process, another member may already have it. */
  tryAck(event: TrackedEvent, nowMs: number): boolean {
    const hasRoom = this.ackedEarly.size < this.maxInFlight;
    const mayHaveMoved = this.connection.isSilent(nowMs) || event.ackWaitLeftMs(nowMs) <= 0;
    if (event.state !== 'queued' || !hasRoom || mayHaveMoved || !event.ackBeforeRun()) return false;
    this.ackedEarly.add(event);
    return true;
  }

  /** Call it before a drain, which runs only acked events. An event acked early would overtake its predecessors. */
  ackPredecessors(mayAck: (event: TrackedEvent) => boolean): void {
    const last = [...this.ackedEarly].sort(byTime).at(-1);
    if (last === undefined) return;
    for (const event of this.table.listHere())
      if (event.state === 'queued' && byTime(event, last) < 0 && mayAck(event)) event.ackBeforeRun();
  }

  started(event: TrackedEvent): void {
    if (this.ackedEarly.size > 0) this.ackedEarly.delete(event);
  }
}
