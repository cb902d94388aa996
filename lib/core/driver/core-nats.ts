/** Core NATS on a driver's connection, for requests and replies. Nothing is stored or retried. */
export interface CoreNats {
  /** False for STAN's client, which has neither headers nor "no responders". */
  readonly hasHeaders: boolean;
  /** The first tokens of the subjects on which this client may receive replies. */
  readonly inboxPrefix: string;
  /** Unlike `Driver.isReady()`, also true while a STAN server does not respond to pings. */
  readonly isUp: () => boolean;

  /**
   * Subscribes once the driver is connected. Resolves when the server has the subscription, or the connection is lost
   * again; rejects if the driver stops first. The subscription survives reconnects and new sessions. If the server
   * refuses it, it is listed as a problem and retried.
   * @param onMessage - must not throw
   * @returns a function that unsubscribes, and resolves once the messages in transit have arrived; it never rejects
   */
  listen(
    subject: string,
    queue: string | undefined,
    onMessage: (message: CoreMessage) => void,
  ): Promise<() => Promise<void>>;

  /**
   * Publishes a message. Does nothing while disconnected.
   * @param headers - valid names and values; ignored unless `hasHeaders`
   * @throws PayloadTooLargeError (STAN_PAYLOAD_TOO_LARGE), since the server would close the connection
   */
  publish(subject: string, text: string, headers: HeaderList, replyTo?: string): void;
}

/** A name may occur more than once. */
export type HeaderList = readonly (readonly [name: string, value: string])[];

export interface CoreMessage {
  readonly subject: string;
  /** Empty if the sender expects no reply. */
  readonly replyTo: string;
  readonly text: string;
  /** Parsed on first use, which throws if they are malformed. */
  readonly headers: CoreHeaders | undefined;
}

/** The part of the NATS client's `MsgHdrs` that is used here. */
export interface CoreHeaders extends Iterable<[name: string, values: string[]]> {
  /** The status of a message from the server itself, such as 503 for "no responders"; otherwise 0. */
  readonly code: number;
  has(name: string): boolean;
  delete(name: string): void;
}
