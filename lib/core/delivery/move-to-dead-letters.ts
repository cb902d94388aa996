import type { DriverMessage } from '../driver/driver.js';
import { DeadLetterFailedError } from '../errors/delivery.js';
import { createDeadLetter } from '../dead-letters/dead-letter.js';
import type { DeadLetterInfo } from '../dead-letters/dead-letter.js';
import type { DeliveryEvent, DeliveryPipelineSetup, DeliverySkippedEvent } from './delivery-event.js';

/**
 * Stores an event on the dead-letter subject, removes it from its source, and reports the outcome. Resolves with false
 * if it could not be stored, in which case the event stays at its source. Rejects only if `remove` does.
 */
export async function moveToDeadLetters(
  { storeDeadLetter, emit }: Pick<DeliveryPipelineSetup, 'storeDeadLetter' | 'emit'>,
  { message, deadLetterSubject, attributes, info, remove }: GivenUpEvent,
): Promise<boolean> {
  try {
    await storeDeadLetter(deadLetterSubject, createDeadLetter(message, info));
  } catch (cause) {
    const error = new DeadLetterFailedError(message.subject, message.sequence, deadLetterSubject, { cause });
    emit({ type: 'deadLetterFailed', ...attributes, error });
    return false;
  }
  await remove();
  const { deliveries, error } = info;
  emit({ type: 'deadLettered', ...attributes, deadLetterSubject, deliveries, error } satisfies DeliveryEvent);
  return true;
}

interface GivenUpEvent {
  readonly message: Omit<DriverMessage, 'ack'>;
  readonly deadLetterSubject: string;
  readonly attributes: Pick<DeliverySkippedEvent, 'subject' | 'sequence' | 'handler' | 'traceId'>;
  readonly info: DeadLetterInfo;
  /** Acks the event, or deletes it from the event store. */
  readonly remove: () => void | Promise<void>;
}
