import { covers, isPattern } from '../../../core/options/subject-patterns.js';
import { readText } from '../../shared/read-text.js';
import type { InboundMessage } from '../connection/inbound-messages.js';
import type { JetStreamMessage } from './jetstream-message.js';

/** What it needs of the subscription. */
interface DeliveryFilterHost {
  /** Then an ack deletes an event for everybody. */
  isWorkQueue(): boolean;
  /** Somebody has changed a setting of the consumer, with this effect. */
  onChanged(effect: string, setting: string): void;
}

/** How long an event of another subject is left to the consumer that it is for, where an ack would delete it. */
const notOursPauseMs = 30_000;
/** How long an event is put off that came without its data. */
const withoutDataPauseMs = 500;
/** What the server adds if it leaves the data out. Source: nats-server 2.15.2 server/stream.go (JSMsgSize). */
const sizeHeader = '\r\nNats-Msg-Size:';
const markerHeader = '\r\nNats-Marker-Reason:';

/** Keeps from a handler what is no event of its subject, and answers it. */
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
      // It comes again, with its data.
      message.retryAfter(withoutDataPauseMs);
      this.host.onChanged('its consumer sends events without their data', 'headers_only');
      return false;
    }
    // The server has put it where the last event of a subject expired or was purged.
    const isMarker = headers.includes(markerHeader);
    if (isMarker) message.ack();
    return !isMarker;
  }

  /** With a pattern, each event has its own subject. Returns false if that does not fit the pattern. */
  private takeSubject({ bytes, subjectFrom, subjectTo }: InboundMessage, message: JetStreamMessage): boolean {
    message.subject = readText(bytes, subjectFrom, subjectTo);
    return covers(this.subject, message.subject);
  }

  private rejectOtherSubject(message: JetStreamMessage): void {
    // Out of a work queue an ack would delete it: that is for the consumer that it is meant for.
    if (this.host.isWorkQueue()) message.retryAfter(notOursPauseMs);
    else message.ack();
    this.host.onChanged('its consumer sends events of other subjects', 'its filter');
  }
}

function isSubject({ bytes, subjectFrom, subjectTo }: InboundMessage, subject: Buffer): boolean {
  const { length } = subject;
  if (subjectTo - subjectFrom !== length) return false;
  // For so few bytes a loop is faster than a native comparison. Most subjects differ at their end.
  for (let index = length - 1; index >= 0; index -= 1) if (bytes[subjectFrom + index] !== subject[index]) return false;
  return true;
}
