import type { DriverMessage } from '../driver/driver.js';
import type { GatedHandler, GateSetup } from './gated-handler.js';
import { getDeliveryId, inTransaction } from './gated-handler.js';

/**
 * Counts in the event store how often the handler of an event has begun. The server's count has deliveries too that no handler
 * has seen, since the store was away. To spare a write for each event, its first run is recorded only once it has failed: one that
 * ends its process is not counted, and each further one is, before it begins.
 */
export class RunCount {
  private readonly consumer: string;

  constructor(
    private readonly setup: Pick<GateSetup, 'store'>,
    { service, subject }: Pick<GatedHandler, 'service' | 'subject'>,
    private readonly maxDeliveries: number,
  ) {
    this.consumer = `${service}/${subject}#runs`;
  }

  /** Records that the handler begins with an event that was sent again. Resolves with how often it has begun before. */
  begin(message: Sent): Promise<number> {
    const { store } = this.setup;
    return inTransaction(store, 'count a run', async (tx) => {
      // Ids are all that a store records, so each run has one. More runs than the limit make no difference.
      for (let runs = 0; runs < this.maxDeliveries; runs += 1)
        if (await store.recordInbox(tx, this.consumer, getRunId(message, runs + 1), Date.now())) return runs;
      return this.maxDeliveries;
    });
  }

  /** Records the first run of an event. Never rejects: if the store is away, the run is not counted. */
  async firstFailed(message: Sent): Promise<void> {
    const { store } = this.setup;
    const record = (tx: unknown): Promise<boolean> =>
      store.recordInbox(tx, this.consumer, getRunId(message, 1), Date.now());
    await inTransaction(store, 'count a run', record).catch(() => undefined);
  }
}

type Sent = Omit<DriverMessage, 'ack'>;

function getRunId(message: Sent, run: number): string {
  return `${getDeliveryId(message)}#${run}`;
}
