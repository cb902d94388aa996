import { HandledMemory } from '../core/delivery/settled-memory.js';
import type { DriverMessage } from '../core/driver/driver.js';
import { isPattern } from '../core/options/subject-patterns.js';
import type { StartAt } from '../core/options/subscription.js';
import { readRequest, toStored } from './shared/channel-reader.js';
import type { CliIo } from './shared/cli-io.js';
import { printMessage } from './shared/cli-io.js';
import type { ConnectionFlags } from './shared/connection.js';
import { addChannelFlags, payloadText, createEventFormatter, withExistingChannel } from './shared/events.js';
import { printJsonLine } from './shared/output.js';
import { createProgram, onRun, runProgram } from './shared/program.js';
import { untilStopped } from './shared/watch.js';

/** Runs `nestjs-stan tail`: the events of a channel as they come, a line each, until it is asked to stop. */
export function runTail(argv: readonly string[], io: CliIo): Promise<number> {
  const description = 'Shows the events of a channel as they come, until Ctrl+C.';
  const program = addChannelFlags(createProgram('tail', description, io), io).option(
    '--json',
    'print a line of JSON each',
  );
  onRun(program, (subject: string, options: ConnectionFlags & { readonly json?: boolean }) =>
    withExistingChannel({ ...options, staysOn: true }, io, subject, async ({ lastSequence }, driver) => {
      const position = new TailPosition(lastSequence, io);
      const resumeAt = (serverChanged: boolean): StartAt => position.resumeAt(serverChanged);
      const request = { ...readRequest(subject, 'new', maxInFlight), resumeAt };
      await driver.subscribe(request, (message) => {
        if (!position.take(message)) return;
        const event = toStored(message);
        const where = isPattern(subject) ? `  ${event.subject}` : '';
        if (options.json === true) printJsonLine(io, createEventFormatter(subject)(event));
        else
          printMessage(io.stdout, `${event.sequence}  ${event.storedAt.toISOString()}${where}  ${payloadText(event)}`);
      });
      printMessage(io.stderr, `waiting for events of "${subject}"`);
      await untilStopped(io, driver);
    }),
  );
  return runProgram(program, argv, io);
}

/** Few enough for large events. */
const maxInFlight = 64;

/** How many events a tail knows again: what the server sends while the connection is lost comes later, behind newer ones. */
const knownEvents = 10_000;

/** Covers what was stored before the last event arrived, and clocks that differ. */
const repeatedMs = 60_000;

/** Where a tail is, so that it goes on there in a later session. */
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

  /** False for an event that was taken before. */
  take(message: DriverMessage): boolean {
    const { sequence, timestampNs } = message;
    if (this.taken.has(sequence, timestampNs)) return false;
    this.taken.remember(sequence, timestampNs);
    if (timestampNs >= (this.last?.timestampNs ?? 0)) this.last = message;
    this.lastAtMs = this.io.now().getTime();
    return true;
  }

  /** A server that has lost its events counts from 1 again, so there only the time says what is new. */
  resumeAt(serverChanged: boolean): StartAt {
    if (!serverChanged) return { sequence: (this.last?.sequence ?? this.lastSequence) + 1 };
    const elapsedMs = this.io.now().getTime() - this.lastAtMs;
    return { agoMs: elapsedMs + (this.last === undefined ? 0 : repeatedMs) };
  }
}
