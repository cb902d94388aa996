import type { DriverMessage } from '../driver/driver.js';
import { runsSuffix } from '../options/service.js';
import type { GatedHandler, GateSetup } from './gated-handler.js';
import { getDeliveryId, inTransaction } from './gated-handler.js';

/**
 * Counts a handler's runs per event in the event store, because the server's count includes deliveries that failed
 * while the store was down. To avoid a write per event, the first run is recorded only after it fails, so a first run
 * that crashes the process is not counted. Later runs are recorded before they start.
 */
export class RunCount {
  private readonly consumer: string;

  constructor(
    private readonly setup: Pick<GateSetup, 'store'>,
    { service, subject }: Pick<GatedHandler, 'service' | 'subject'>,
    private readonly maxDeliveries: number,
  ) {
    this.consumer = `${service}/${subject}${runsSuffix}`;
  }

  /** Records the start of a run for a redelivered event. Resolves with the number of earlier runs. */
  begin(message: Sent): Promise<number> {
    const { store } = this.setup;
    return inTransaction(store, 'count a run', async (tx) => {
      // A store only records ids, so each run gets its own. Runs beyond the limit need no record.
      for (let runs = 0; runs < this.maxDeliveries; runs += 1)
        if (await store.recordRun?.(tx, this.consumer, getRunId(message, runs + 1), Date.now())) return runs;
      return this.maxDeliveries;
    });
  }

  /** Records the first run of an event. Never rejects: if the store is down, the run is not counted. */
  async firstFailed(message: Sent): Promise<void> {
    const { store } = this.setup;
    const record = async (tx: unknown): Promise<unknown> =>
      store.recordRun?.(tx, this.consumer, getRunId(message, 1), Date.now());
    await inTransaction(store, 'count a run', record).catch(() => undefined);
  }
}

type Sent = Omit<DriverMessage, 'ack'>;

function getRunId(message: Sent, run: number): string {
  return `${getDeliveryId(message)}#${run}`;
}
