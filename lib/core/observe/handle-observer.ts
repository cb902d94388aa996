import type { AfterFailure, DeliveryEvent } from '../delivery/delivery-event.js';
import { handleChannel } from './telemetry.js';
import type { SafeTelemetry } from './telemetry.js';
import type { HandleAttributes, HandleOutcome } from '../options/server-and-client.js';

/** Reports the runs of one subscription's handlers to the diagnostics channel and to the telemetry of the options. */
export class HandleObserver {
  /** Runs whose outcome is not known yet, by the sequence of their delivery. */
  private readonly open = new Map<number, HandleAttributes>();

  constructor(private readonly telemetry: SafeTelemetry | undefined) {}

  /** Whether runs are observed. If not, nothing is allocated for it. */
  isOn(): boolean {
    return this.telemetry !== undefined || handleChannel.hasSubscribers;
  }

  /** Whether it needs every outcome, including success. */
  get wantsOutcomes(): boolean {
    return this.telemetry !== undefined;
  }

  /** Calls `run` once, immediately, and settles as it does. `sequence` is that of the delivery, for a replay too. */
  observe(sequence: number, attributes: HandleAttributes, run: () => Promise<void>): Promise<void> {
    const { telemetry } = this;
    if (telemetry === undefined) return handleChannel.tracePromise(run, attributes);
    this.end(sequence, 'redelivery');
    this.open.set(sequence, attributes);
    const traced = (): Promise<void> => telemetry.handle(attributes, run);
    return handleChannel.hasSubscribers ? handleChannel.tracePromise(traced, attributes) : traced();
  }

  /** The trace of a delivery whose outcome is not known yet. */
  getTraceId(sequence: number): string | undefined {
    return this.open.get(sequence)?.traceId;
  }

  /** Ends the delivery's run if the event is its outcome. */
  onDeliveryEvent(event: DeliveryEvent): void {
    if (this.open.size === 0) return;
    const outcome = toOutcome(event);
    if (outcome !== undefined) this.end(event.sequence, outcome);
  }

  /** Sets the outcome of a run for which there is no event. */
  end(sequence: number, outcome: HandleOutcome): void {
    const attributes = this.open.get(sequence);
    if (attributes === undefined) return;
    this.open.delete(sequence);
    this.telemetry?.settled(attributes, outcome);
  }
}

function toOutcome(event: DeliveryEvent): HandleOutcome | undefined {
  switch (event.type) {
    case 'handled':
      return event.isAcked ? 'acked' : 'unacked';
    case 'handlerError':
      // For a dead letter the outcome comes with the next event: stored or not.
      return afterFailure[event.next];
    case 'deadLettered':
    case 'deadLetterFailed':
      return event.type;
    case 'ackWaitNear':
    case 'deliverySkipped':
    case 'undecodable':
      return undefined;
  }
}

const afterFailure: Readonly<Record<AfterFailure, HandleOutcome | undefined>> = {
  retry: 'retry',
  redelivery: 'redelivery',
  givenUp: 'givenUp',
  lost: 'lost',
  deadLetter: undefined,
  // It is delivered again, by the event store instead of the server.
  parked: 'redelivery',
};
