/**
 * Where a fault can be injected: each point is one kind of STAN message on its way through the broker.
 *
 * From the client: `publish`, `ack`. From the broker: `publishAck`, `message` (first deliveries and redeliveries),
 * `heartbeat`, and the responses `connectResponse`, `subscribeResponse`, `unsubscribeResponse` (also for closing a
 * subscription), `closeResponse`, `pingResponse`. JetStream has only the first four: `publish`, `ack`, `publishAck`,
 * `message`.
 * @publicApi
 */
export type FaultPoint = (typeof faultPoints)[number];

export const faultPoints = [
  'publish',
  'ack',
  'publishAck',
  'message',
  'heartbeat',
  'connectResponse',
  'subscribeResponse',
  'unsubscribeResponse',
  'closeResponse',
  'pingResponse',
] as const;

/** JetStream has no sessions or client heartbeats. */
export const jetStreamFaultPoints: readonly FaultPoint[] = ['publish', 'ack', 'publishAck', 'message'];

/**
 * Describes the message that a fault may apply to.
 * @publicApi
 */
export interface FaultTarget {
  readonly point: FaultPoint;
  /** Empty if the message does not identify its client. */
  readonly clientId: string;
  /** Empty if the message belongs to no channel. */
  readonly channel: string;
  /** 0 if the message has none. */
  readonly sequence: number;
}
