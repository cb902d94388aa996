import type { EventEmitter } from 'node:events';
import type { Writable } from 'node:stream';
import type { Stan, Subscription } from 'node-nats-streaming';

import { IncompatibleDependencyError } from '../../core/errors/options.js';
import { findWrongMember } from '../shared/vendor-check.js';
import type { MemberKind } from '../shared/vendor-check.js';
import type { LoginOptions } from '../shared/signed-login.js';
import { installedVersion } from '../../core/errors/installed-version.js';

/**
 * Everything that this driver uses of node-nats-streaming and nats beyond their typings. Neither package gets new
 * versions in the supported range: node-nats-streaming is pinned, and allows only nats 1.x.
 * Source: node-nats-streaming 0.3.2 lib/stan.js, nats 1.4.12 lib/nats.js.
 */
export interface StanClient extends Omit<Stan, 'subscribe' | 'on'> {
  on(event: string, listener: (argument: unknown) => void): this;
  /** The NATS connection; `undefined` once the client's own `close()` has finished. */
  readonly nc: NatsConnection | undefined;
  /** Read again for each request. */
  readonly options: { connectTimeout: number };
  /** Subject and body of the client's pings, with which the driver pings too. */
  readonly pingRequests?: string;
  readonly pingBytes?: Buffer;
  /** The ping timer, set when the connect response arrives. */
  readonly pingTimer?: NodeJS.Timeout;
  /** The parts that every publish has; set once it has connected. */
  readonly pubPrefix: string;
  readonly ackSubject: string;
  readonly connId: Uint8Array;
  /** The subject of its requests for a subscription. */
  readonly subRequests?: string | null;
  readonly subCloseRequests?: string | null;
  /** Its subscriptions by inbox. Only closing one removes it. */
  readonly subMap?: object;
  /** The NATS subscription for the acks of all publishes. */
  readonly ackSubscription: number;
  /** Removes and returns the open publish with this guid; called for each ack that the client has parsed. */
  removeAck: (this: StanClient, guid: string) => VendorPendingPublish | undefined;
  /** Ends the client at once: clears its ping timer, fails open publishes with `error`, and closes the connection. */
  closeWithError(event: string, error: unknown): void;
  /** Clears the ping timer and fails open publishes. Called however the client ends. */
  cleanupOnClose: (this: StanClient, error: unknown) => void;
  /** Creates the message callback of `subscribe()`, which receives latin1 strings. */
  processMsg: () => (text: string) => void;
  subscribe(subject: string, options: unknown): StanSubscriptionObject;
  subscribe(subject: string, queueGroup: string, options: unknown): StanSubscriptionObject;
}

export interface VendorPendingPublish {
  /** Called with the error in the ack, if any, and the guid. */
  readonly ah: (error: unknown, guid: string | undefined) => void;
}

/** The client's subscription, with members that its typings leave out. */
export interface StanSubscriptionObject extends Subscription {
  /** The subject for acks; set once the server has confirmed the subscription. */
  ackInbox: string | undefined;
  /** The subject of its messages. */
  readonly inbox: string;
  /** The NATS subscription for its messages. */
  readonly inboxSub: number;
}

export interface NatsConnection extends EventEmitter {
  /** The timer of the NATS pings, which are separate from those of STAN. */
  readonly pingTimer?: NodeJS.Timeout;
  /** The server's INFO; `null` before it arrives. */
  readonly info: {
    readonly max_payload?: number;
    readonly server_id?: string;
    readonly server_name?: string;
    readonly go?: string;
    readonly nonce?: string;
    readonly jetstream?: boolean;
  } | null;
  /** Unset until the connection is closed. */
  readonly closed?: boolean;
  /** Bytes from the network that are not parsed yet, if any. */
  inbound: Buffer | null | undefined;
  readonly pstate: number;
  /** The socket; replaced or `null` after the connection was lost or closed. */
  readonly stream: Writable | null;
  /** Whether the server's INFO has arrived and the login was sent. */
  readonly infoReceived?: boolean;
  /** Parses `inbound`; called for each chunk. */
  processInbound: (this: NatsConnection) => void;
  /** Queues a complete command; it is sent with the next flush, in order with all others. */
  sendCommand: (this: NatsConnection, command: Buffer | string) => void;
  /** Writes the queued commands to the socket. */
  flushPending(): void;
  /** Chooses the next server, and reads URL and credentials from it. */
  selectServer: () => SelectedServer;
  readonly currentServer: SelectedServer;
  createConnection: () => void;
  /** Called on the server's INFO, before authentication. True if it has emitted an error and called `closeStream()`. */
  checkNkeyMismatch: (this: NatsConnection) => boolean;
  /** Ends the connection to this server; the client then tries the next one. */
  closeStream: () => void;
  /** Adds the client's listeners to a new socket. Only used to report why a reconnect fails. */
  setupHandlers: (this: NatsConnection) => void;
  /** True from the loss of an established connection until the next one is established. */
  readonly reconnecting?: boolean;
  readonly options: LoginOptions & {
    readonly maxReconnectAttempts?: number;
    readonly yieldTime?: number;
    readonly user?: unknown;
    readonly pass?: unknown;
    readonly token?: unknown;
  };
  url: object;
  user?: unknown;
  pass?: unknown;
  token?: unknown;

  // Public methods.
  requestOne(subject: string, body: Buffer, options: object, timeoutMs: number, done: (reply: unknown) => void): void;
  publish(subject: string, data: Buffer | string, reply?: string): void;
  /** Messages arrive as latin1 strings. */
  subscribe(subject: string, onMessage: (text: string) => void): number;
  subscribe(
    subject: string,
    options: { readonly queue: string | undefined },
    onMessage: (text: string, reply: string | undefined, subject: string) => void,
  ): number;
  unsubscribe(sid: number): void;
  drainSubscription(sid: number, done: (error: unknown) => void): void;
  flush(done: (error: unknown) => void): void;
  close(): void;
}

export interface SelectedServer {
  readonly url: URL;
}

const stanMembers = {
  nc: 'an object',
  options: 'an object',
  removeAck: 'a function',
  closeWithError: 'a function',
  cleanupOnClose: 'a function',
  processMsg: 'a function',
} as const satisfies Partial<Record<keyof StanClient, MemberKind>>;

const natsMembers = {
  options: 'an object',
  currentServer: 'an object',
  pstate: 'a number',
  processInbound: 'a function',
  sendCommand: 'a function',
  flushPending: 'a function',
  selectServer: 'a function',
  createConnection: 'a function',
  checkNkeyMismatch: 'a function',
  closeStream: 'a function',
  setupHandlers: 'a function',
} as const satisfies Partial<Record<keyof NatsConnection, MemberKind>>;

/**
 * Checks a new client, in case an app has overridden the version of either package.
 * @throws IncompatibleDependencyError (STAN_INCOMPATIBLE_DEPENDENCY)
 */
export function assertCompatible(client: StanClient): asserts client is StanClient & { readonly nc: NatsConnection } {
  const streaming = 'node-nats-streaming';
  const packages = [
    { dependency: streaming, testedVersion: '0.3.2', via: [], of: 'Stan', wrong: findWrongMember(stanMembers, client) },
    {
      dependency: 'nats',
      testedVersion: '1.4.12',
      via: [streaming],
      of: 'Client',
      wrong: findWrongMember(natsMembers, client.nc ?? {}),
    },
  ];
  for (const { dependency, testedVersion, via, of, wrong } of packages) {
    if (wrong === undefined) continue;
    const { name, expected, got } = wrong;
    const version = installedVersion(dependency, via);
    throw new IncompatibleDependencyError(
      { dependency, version, testedVersion, member: `${of}.${name}`, expected },
      { got },
    );
  }
}
