import { covers, isPattern } from '../../../core/options/subject-patterns.js';
import { readText } from '../../shared/read-text.js';
import type { InboundMessage } from '../connection/inbound-messages.js';
import type { JetStreamMessage } from './jetstream-message.js';

interface DeliveryFilterHost {
  /** In a work queue, an ack deletes the event for all consumers. */
  isWorkQueue(): boolean;
  /** A setting of the consumer was changed externally. */
  onChanged(effect: string, setting: string): void;
}

/** The nak delay for an event of another subject in a work queue, which its own consumer should get. */
const notOursPauseMs = 30_000;
/** The nak delay for an event that arrived without its payload. */
const withoutDataPauseMs = 500;
/**
 * The header that replaces the payload with `headers_only`. Source: nats-server 2.15.2 server/stream.go (JSMsgSize).
 */
const sizeHeader = '\r\nNats-Msg-Size:';
const markerHeader = '\r\nNats-Marker-Reason:';

/** Filters out deliveries that are not events of the subscription's subject, and acks or naks them. */
export class DeliveryFilter {
  private readonly subjectBytes: Buffer;
  private readonly hasPattern: boolean;

  constructor(
    private readonly subject: string,
    private readonly host: DeliveryFilterHost,
  ) {
    this.subjectBytes = Buffer.from(subject);
    this.hasPattern = isPattern(subject);
  }

  isForHandler(inbound: InboundMessage, message: JetStreamMessage): boolean {
    if (!(this.hasPattern ? this.takeSubject(inbound, message) : isSubject(inbound, this.subjectBytes))) {
      this.rejectOtherSubject(message);
      return false;
    }
    if (inbound.dataTo > inbound.dataFrom || inbound.dataFrom === inbound.headersFrom) return true;
    const headers = inbound.bytes.toString('latin1', inbound.headersFrom, inbound.dataFrom);
    if (headers.includes(sizeHeader)) {
      // It is redelivered with its payload once the consumer is restored.
      message.retryAfter(withoutDataPauseMs);
      this.host.onChanged('its consumer sends events without their data', 'headers_only');
      return false;
    }
    // The server writes a marker when the last event of a subject expires or is purged.
    const isMarker = headers.includes(markerHeader);
    if (isMarker) message.ack();
    return !isMarker;
  }

  /** Sets the event's own subject for a wildcard subscription. Returns false if it does not match the pattern. */
  private takeSubject({ bytes, subjectFrom, subjectTo }: InboundMessage, message: JetStreamMessage): boolean {
    message.subject = readText(bytes, subjectFrom, subjectTo);
    return covers(this.subject, message.subject);
  }

  private rejectOtherSubject(message: JetStreamMessage): void {
    // In a work queue, an ack would delete the event before its own consumer gets it.
    if (this.host.isWorkQueue()) message.retryAfter(notOursPauseMs);
    else message.ack();
    this.host.onChanged('its consumer sends events of other subjects', 'its filter');
  }
}

function isSubject({ bytes, subjectFrom, subjectTo }: InboundMessage, subject: Buffer): boolean {
  const { length } = subject;
  if (subjectTo - subjectFrom !== length) return false;
  // For a few bytes a loop beats a native comparison. It runs backwards, since subjects usually differ at the end.
  for (let index = length - 1; index >= 0; index -= 1) if (bytes[subjectFrom + index] !== subject[index]) return false;
  return true;
}
