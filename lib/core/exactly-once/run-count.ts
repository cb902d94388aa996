import type { DriverMessage } from '../driver/driver.js';
import { runsSuffix } from '../options/service.js';
import type { GatedHandler, GateSetup } from './gated-handler.js';
import { inTransaction } from './gated-handler.js';
import { getDeliveryId } from './inbox-ids.js';

/**
 * Counts a handler's runs per event in the event store, because the server's count includes deliveries that failed
 * while the store was down. To avoid a write per event, the first run is recorded only after it fails, so a first run
 * that crashes the process is not counted. Later runs are recorded before they start.
 */
export class RunCount {
  private readonly consumer: string;

  constructor(
    private readonly setup: Pick<GateSetup, 'store'>,
    handler: Pick<GatedHandler, 'service' | 'subject'>,
    private readonly maxDeliveries: number,
  ) {
    this.consumer = getRunsConsumer(handler);
  }

  /**
   * Records the start of a run for a redelivered event. Resolves with the number of earlier runs, or with Infinity if the
   * store cannot count them.
   */
  async begin(message: Sent): Promise<number> {
    const { store } = this.setup;
    try {
      return await inTransaction(store, 'count a run', async (tx) => {
        // A store only records ids, so each run gets its own. Runs beyond the limit need no record.
        for (let runs = 0; runs < this.maxDeliveries; runs += 1)
          if (await this.record(tx, message, runs + 1)) return runs;
        return this.maxDeliveries;
      });
    } catch (error) {
      if (store.recordRun !== undefined) throw error;
      // A custom inbox may accept only the app's own ids. If it is down instead, the handler's transaction fails next.
      return Infinity;
    }
  }

  /** Records the first run of an event. Never rejects: if the store is down, the run is not counted. */
  async firstFailed(message: Sent): Promise<void> {
    await inTransaction(this.setup.store, 'count a run', (tx) => this.record(tx, message, 1)).catch(() => undefined);
  }

  private record(tx: unknown, message: Sent, run: number): Promise<boolean> {
    const { store } = this.setup;
    const args = [tx, this.consumer, `${getDeliveryId(message)}#${run}`, Date.now()] as const;
    return store.recordRun === undefined ? store.recordInbox(...args) : store.recordRun(...args);
  }
}

export function getRunsConsumer({ service, subject }: Pick<GatedHandler, 'service' | 'subject'>): string {
  return `${service}/${subject}${runsSuffix}`;
}

type Sent = Omit<DriverMessage, 'ack'>;
