import { decodePayload, originalHeaderText, replaySubject, encodeDoneMarker } from '../../core/delivery/dead-letter.js';
import { CommandError } from '../shared/cli-io.js';
import { describeUnreadable } from './dead-letter-entry.js';
import type { DeadLetterEntry } from './dead-letter-entry.js';
import type { DoneAction } from '../../core/delivery/dead-letter.js';
import type { BrokerConnection } from '../shared/connection.js';

/** The action for one entry, and the message to publish first, if any. */
export interface Step {
  readonly sequence: number;
  readonly action: DoneAction;
  /** The payload was edited; the dead letter keeps the original. */
  readonly isEdited?: boolean;
  readonly send: { readonly subject: string; readonly data: Buffer; readonly headerText?: string } | undefined;
}

/**
 * Creates the step that replays an entry. By default it publishes the original payload and headers to the original
 * subject, for every service. With `toHandler` it sends the dead letter to the handler that failed.
 * @throws CommandError if the entry is not a readable dead letter
 */
export function replayStep(entry: DeadLetterEntry, deadLetterSubject: string, toHandler: boolean): Step {
  const { sequence, deadLetter, bytes } = entry;
  if (deadLetter === undefined)
    throw new CommandError(
      `${sequence} is ${describeUnreadable(bytes)} and can only be dropped here; nothing was sent`,
    );
  const send = toHandler
    ? { subject: replaySubject(deadLetterSubject), data: bytes }
    : {
        subject: deadLetter.subject,
        data: decodePayload(deadLetter.payload),
        headerText: originalHeaderText(deadLetter),
      };
  return { sequence, action: 'replayed', send };
}

export function dropStep({ sequence }: DeadLetterEntry): Step {
  return { sequence, action: 'dropped', send: undefined };
}

/**
 * Runs the steps in order, marking each entry as done once the server has stored its message. A failure stops the run
 * and leaves the entry open, so a retry may duplicate an event but never loses one.
 * @throws StanError of the failed publish
 */
export async function takeSteps(
  steps: Iterable<Step> | AsyncIterable<Step>,
  connection: Pick<BrokerConnection, 'publish'>,
  { deadLetterSubject, by, now, onStep }: StepSurroundings,
): Promise<void> {
  for await (const step of steps) {
    const { sequence, action, send, isEdited = false } = step;
    if (send !== undefined) await connection.publish(send.subject, send.data, send.headerText);
    const to = { ...(send !== undefined && { to: send.subject }), ...(isEdited && { isEdited }) };
    const marker = { version: 1, kind: 'done', sequence, action, ...to, at: now().toISOString(), by } as const;
    await connection.publish(deadLetterSubject, encodeDoneMarker(marker));
    onStep(step);
  }
}

export interface StepSurroundings {
  readonly deadLetterSubject: string;
  readonly by: string;
  readonly now: () => Date;
  /** Called after each step. */
  readonly onStep: (step: Step) => void;
}
