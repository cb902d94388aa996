import { nsPerMs } from '../util/clock.js';

/** The moments after `afterMs` and before `beforeMs` at which the clocks of a time zone jump forward. */
export function* listGaps(timeZone: string, afterMs: number, beforeMs: number): Generator<Gap> {
  // Node can be built without Temporal. The caller then has only croner's handling of gaps.
  if (typeof Temporal === 'undefined') return;
  let time = toZonedTime(Math.floor(afterMs), timeZone);
  for (;;) {
    const change = time.getTimeZoneTransition('next');
    if (change === null || change.epochMilliseconds >= beforeMs) return;
    const atMs = change.epochMilliseconds;
    const localFromMs = atMs + time.offsetNanoseconds / nsPerMs;
    const localUntilMs = atMs + change.offsetNanoseconds / nsPerMs;
    if (localUntilMs > localFromMs) yield { atMs, localFromMs, localUntilMs };
    time = change;
  }
}

/** Local times are counted as if they were UTC. */
interface Gap {
  readonly atMs: number;
  /** The first local time that does not occur. */
  readonly localFromMs: number;
  /** The local time after the jump. */
  readonly localUntilMs: number;
}

function toZonedTime(epochMs: number, timeZone: string): Temporal.ZonedDateTime {
  const instant = Temporal.Instant.fromEpochMilliseconds(epochMs);
  try {
    return instant.toZonedDateTimeISO(timeZone);
  } catch {
    // Intl also knows abbreviations such as "BST", which earlier releases accepted.
    return instant.toZonedDateTimeISO(new Intl.DateTimeFormat('en', { timeZone }).resolvedOptions().timeZone);
  }
}
