import type { PublishAttemptDone } from '../../../core/driver/driver.js';
import type { EncodedData } from '../../../core/util/encoded-data.js';
import type { Replacement } from '../delayed/pending-schedules.js';
import type { KnownStream } from '../streams/stream-cache.js';

/** One attempt to publish an event. Its payload, headers and event id are released once it is sent. */
export interface Publish {
  readonly subject: string;
  /** The stream that is expected to ack it; `undefined` until it is sent. */
  stream: KnownStream | undefined;
  /** The `Nats-Msg-Id`, by which the server recognizes duplicates. */
  messageId: string;
  readonly done: PublishAttemptDone;
  data: EncodedData;
  headerText: string;
  /** The event's own id, URL-encoded; empty if there is none, or if it must not be used for deduplication. */
  eventId: string;
  readonly options: SendOptions | undefined;
}

/** The schedule and TTL of an event, as they are sent. */
export interface SendOptions {
  /** The schedule's subject for a delayed event; otherwise the event's own subject. */
  readonly address: string;
  readonly isDelayed: boolean;
  /** The user's id of a delayed event, which replaces an earlier schedule. */
  readonly scheduleId: string | undefined;
  readonly expires: boolean;
  /** Complete header lines. */
  readonly headers: string;
  /** Set just before an event with a `scheduleId` is sent. */
  replacement?: Replacement;
}
