import type { DemoEvent } from '../books.js';
import type { Way } from '../demo.js';

export interface ListenerSettings {
  readonly way: Way;
  readonly url: string;
  readonly clusterId: string;
  readonly channel: string;
  readonly ackWaitMs: number;
  /** A naive listener generates a new one at every start. */
  readonly clientId: string;
}

/** A message from the listener process to the demo. */
export type MessageFromListener =
  | { readonly type: 'ready'; readonly clientId: string }
  /** An event has been handled. */
  | { readonly type: 'handled'; readonly event: DemoEvent };
