import { toStored } from '../admin/shared/channel-reader.js';
import { describeUnreadableEvents, formatPayload, isUnreadable, readPayload } from '../admin/shared/payload.js';
import { HandledMemory } from '../core/delivery/positions/handled-memory.js';
import type { DriverMessage } from '../core/driver/driver.js';
import { isPattern } from '../core/options/subject-patterns.js';
import type { StartAt } from '../core/options/subscription.js';
import { readRequest } from '../drivers/shared/read-events.js';
import type { CliIo } from './shared/cli-io.js';
import { printMessage } from './shared/cli-io.js';
import type { ConnectionFlags } from './shared/connection.js';
import { addChannelFlags, createEventFormatter, withExistingChannel } from './shared/events.js';
import { printJsonLine } from './shared/output.js';
import { createProgram, onRun, runProgram } from './shared/program.js';
import { untilStopped } from './shared/watch.js';

/** Runs `nestjs-stan tail`: prints a channel's events as they arrive, one per line, until stopped. */
export function runTail(argv: readonly string[], io: CliIo): Promise<number> {
  const description = 'Shows the events of a channel as they arrive, until Ctrl+C.';
  const program = addChannelFlags(createProgram('tail', description, io), io).option(
    '--json',
    'print one line of JSON per event',
  );
  onRun(program, (subject: string, options: ConnectionFlags & { readonly json?: boolean }) =>
    withExistingChannel({ ...options, staysOn: true }, io, subject, async ({ lastSequence }, driver) => {
      const position = new TailPosition(lastSequence, io);
      const resumeAt = (serverChanged: boolean): StartAt => position.resumeAt(serverChanged);
      const request = { ...readRequest(subject, 'new', maxInFlight), resumeAt };
      let [total, unreadable] = [0, 0];
      await driver.subscribe(request, (message) => {
        if (!position.take(message)) return;
        const event = toStored(message);
        total += 1;
        if (isUnreadable(readPayload(event.data))) unreadable += 1;
        const where = isPattern(subject) ? `  ${event.subject}` : '';
        if (options.json === true) printJsonLine(io, createEventFormatter(subject)(event));
        else
          printMessage(
            io.stdout,
            `${event.sequence}  ${event.storedAt.toISOString()}${where}  ${formatPayload(event.data)}`,
          );
      });
      printMessage(io.stderr, `waiting for events of "${subject}"`);
      await untilStopped(io, driver);
      if (unreadable > 0) printMessage(io.stderr, describeUnreadableEvents(unreadable, total));
    }),
  );
  return runProgram(program, argv, io);
}

/** Small enough for large events. */
const maxInFlight = 64;

/**
 * How many events are remembered for deduplication. Events sent during a disconnect are redelivered after newer ones.
 */
const knownEvents = 10_000;

/** Allows for delivery delay and clock skew. */
const repeatedMs = 60_000;

/** Tracks where to resume after a reconnect. */
class TailPosition {
  private readonly taken = new HandledMemory(knownEvents);
  private last: DriverMessage | undefined;
  private lastAtMs: number;

  constructor(
    private readonly lastSequence: number,
    private readonly io: CliIo,
  ) {
    this.lastAtMs = io.now().getTime();
  }

  /** Returns false for a duplicate. */
  take(message: DriverMessage): boolean {
    const { sequence, timestampNs } = message;
    if (this.taken.has(sequence, timestampNs)) return false;
    this.taken.remember(sequence, timestampNs);
    if (timestampNs >= (this.last?.timestampNs ?? 0)) this.last = message;
    this.lastAtMs = this.io.now().getTime();
    return true;
  }

  /** A server that lost its store restarts its sequences at 1, so resume by time. */
  resumeAt(serverChanged: boolean): StartAt {
    if (!serverChanged) return { sequence: (this.last?.sequence ?? this.lastSequence) + 1 };
    const elapsedMs = this.io.now().getTime() - this.lastAtMs;
    return { agoMs: elapsedMs + (this.last === undefined ? 0 : repeatedMs) };
  }
}
