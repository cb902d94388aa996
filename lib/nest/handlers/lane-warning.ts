import type { DriverMessage } from '../../core/driver/driver.js';
import type { Clock } from '../../core/util/clock.js';

/** With several instances, a backlog can make lanes give up many events at once. */
const intervalMs = 60_000;

/** Returns the function that logs a lane's timeout, at most once a minute. */
export function createLaneWarning(
  handler: string,
  clock: Clock,
  warn: (text: string) => void,
): (message: Pick<DriverMessage, 'subject' | 'sequence'>) => void {
  let warnedAtMs = -Infinity;
  return ({ subject, sequence }) => {
    if (clock.nowMs() - warnedAtMs < intervalMs) return;
    warnedAtMs = clock.nowMs();
    warn(
      `${handler}: a lane stopped waiting for the redelivery of event ${sequence} of "${subject}", so later events may ` +
        'run before it. Another instance may have it, or maxInFlight is used up. For strict order, use version, or ' +
        'singleActive on JetStream. This is logged at most once a minute',
    );
  };
}
