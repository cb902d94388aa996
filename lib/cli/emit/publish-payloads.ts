import type { Driver } from '../../core/driver/driver.js';
import type { PublishFailureDetails } from '../../core/errors/publish.js';
import { resolvePublishOptions } from '../../core/options/resolve-server.js';
import { PublishLedger } from '../../core/publishing/publish-ledger.js';
import type { EmitOutcome } from '../../core/publishing/publisher.js';
import type { CliIo } from '../shared/cli-io.js';
import { InterruptedError } from '../shared/cli-io.js';
import { Progress } from '../shared/progress.js';
import type { InputPayloads } from './parse-payloads.js';

interface EmitRequest {
  readonly subject: string;
  readonly headerText: string;
  readonly payloads: InputPayloads;
  readonly timeoutMs: number;
}

export interface EmitResult {
  /** How many events the server has acked. They are the first ones of the input. */
  readonly stored: number;
  /** JetStream already had an event with this id. */
  readonly duplicate: boolean;
  /** The first event that was not acked. No later event was sent. */
  readonly failure?: { readonly line: number; readonly mayBeStored: boolean; readonly error: Error };
}

/** Waits for each ack before it sends the next event, so that a failure leaves no gap and at most one event in doubt. */
export async function publishPayloads(
  driver: Driver,
  { subject, headerText, payloads, timeoutMs }: EmitRequest,
  io: CliIo,
): Promise<EmitResult> {
  // The session's own ledger is for replays, and bypasses deduplication.
  const ledger = new PublishLedger({ driver, options: { ...resolvePublishOptions(), publishTimeoutMs: timeoutMs } });
  const progress = new Progress(io.stderr);
  const result = { stored: 0, duplicate: false };
  let interruption: InterruptedError | undefined;
  void io.untilStopped().then((signal) => (interruption = new InterruptedError(signal)));
  const publish = (data: Buffer): Promise<Parameters<EmitOutcome['settle']>> =>
    new Promise((resolve) => {
      if (interruption !== undefined) resolve([interruption, undefined]);
      else ledger.publish(subject, data, { settle: (...outcome) => resolve(outcome) }, headerText);
    });
  try {
    for (const { line, data } of payloads) {
      const [error, receipt] = await publish(data);
      if (error !== undefined) {
        const { mayBeStored = false } = error as PublishFailureDetails;
        return { ...result, failure: { line, mayBeStored, error } };
      }
      // A resent event may be a duplicate of its own first attempt.
      if (receipt?.duplicate === true && receipt.attempts === 1) result.duplicate = true;
      else result.stored += 1;
      progress.show(result.stored, payloads.count);
    }
    return result;
  } finally {
    progress.stop();
  }
}
