import type { EventEmitter } from 'node:events';
import type { Writable } from 'node:stream';
import type { Stan, Subscription } from 'node-nats-streaming';

import { IncompatibleDependencyError } from '../../core/errors/options.js';
import { findWrongMember } from '../shared/vendor-check.js';
import type { MemberKind } from '../shared/vendor-check.js';
import type { LoginOptions } from '../shared/signed-login.js';
import { installedVersion } from '../../core/errors/installed-version.js';

/**
 * Everything that this driver uses of node-nats-streaming and nats beyond their typings. The tables below give the type
 * that each member must have.
 *
 * node-nats-streaming is pinned, but its dependency `nats` is not. If a required member is missing, the driver does not
 * connect. For members that only improve speed, it falls back to the vendor's own methods.
 * Source: node-nats-streaming 0.3.2 lib/stan.js, nats 1.4.12 lib/nats.js.
 */
export interface StanClient extends Omit<Stan, 'subscribe' | 'on'> {
  on(event: string, listener: (argument: unknown) => void): this;
  /** The NATS connection; `undefined` once the client's own `close()` has finished. */
  readonly nc: NatsConnection | undefined;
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
  /** The NATS subscription for the acks of all publishes. */
  readonly ackSubscription?: number | null;
  /** Removes and returns the open publish with this guid; called for each ack that the client has parsed. */
  removeAck: (this: StanClient, guid: string) => VendorPendingPublish | undefined;
  /** Ends the client at once: clears its ping timer, fails open publishes with `error`, and closes the connection. */
  closeWithError(event: string, error: unknown): void;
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
  readonly ackInbox: string | undefined;
  /** The NATS subscription for its messages. */
  readonly inboxSub: number;
}

export interface NatsConnection extends EventEmitter {
  /** The server's INFO; `null` before it arrives. */
  readonly info: {
    readonly max_payload?: number;
    readonly server_id?: string;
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
  setupHandlers?: (this: NatsConnection) => void;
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

interface MemberGroup<T> {
  readonly of: 'Stan' | 'Subscription' | 'Client';
  readonly members: { readonly [Name in keyof T]?: MemberKind };
}

const anObject = 'an object';
const aFunction = 'a function';

/** Required in a new client. */
const newClient: MemberGroup<StanClient> = {
  of: 'Stan',
  members: {
    nc: anObject,
    removeAck: aFunction,
    closeWithError: aFunction,
    processMsg: aFunction,
  },
};

/** Required in a client that has connected. */
const connectedClient: MemberGroup<StanClient> = {
  of: 'Stan',
  members: { pubPrefix: 'a string', ackSubject: 'a string', connId: 'bytes' },
};

/** Required if the server supports pings, as all do since 0.10. */
const pingingClient: MemberGroup<StanClient> = { of: 'Stan', members: { pingBytes: 'bytes', pingTimer: anObject } };

const confirmedSubscription: MemberGroup<StanSubscriptionObject> = {
  of: 'Subscription',
  members: { ackInbox: 'a string' },
};

const connectedNats: MemberGroup<NatsConnection> = {
  of: 'Client',
  members: { info: anObject, closed: 'unset or a boolean' },
};

const fallbacks = {
  receive: {
    group: {
      of: 'Client',
      members: {
        processInbound: aFunction,
        pstate: 'a number',
        inbound: 'bytes or null',
        stream: anObject,
        options: anObject,
      },
    },
    consequence: 'events are parsed by the package itself, which is slower',
  },
  send: {
    group: {
      of: 'Client',
      members: {
        sendCommand: aFunction,
        flushPending: aFunction,
        stream: anObject,
        infoReceived: 'unset or a boolean',
      },
    },
    consequence: 'events and acks are sent by the publish() of the package, which is slower',
  },
  selectServer: {
    group: {
      of: 'Client',
      members: {
        selectServer: aFunction,
        createConnection: aFunction,
        currentServer: anObject,
        url: anObject,
        options: anObject,
      },
    },
    consequence:
      'server URLs are read by the package itself, which does not decode credentials or resolve IPv6 addresses',
  },
  signLogin: {
    group: {
      of: 'Client',
      members: { checkNkeyMismatch: aFunction, closeStream: aFunction, options: anObject },
    },
    consequence: 'without it an unreadable credentials file would end the process',
  },
} as const satisfies Record<string, { readonly group: MemberGroup<NatsConnection>; readonly consequence: string }>;

/** Required for reading the acks of publishes from the stream. */
const ackedClient: MemberGroup<StanClient> = { of: 'Stan', members: { ackSubscription: 'a number' } };

/** The features for which the driver patches the vendor's client, if its internals allow it. */
export type VendorPatch = keyof typeof fallbacks;

/** @throws IncompatibleDependencyError (STAN_INCOMPATIBLE_DEPENDENCY) if a new client cannot be used */
export function assertNewClient(client: StanClient): void {
  throwIfAny(findMismatch(newClient, client));
}

/** @throws IncompatibleDependencyError (STAN_INCOMPATIBLE_DEPENDENCY) if a client that has connected cannot be used */
export function assertConnectedClient(client: StanClient): void {
  const { nc } = client;
  throwIfAny(findMismatch(connectedClient, client));
  if (client.pingRequests !== undefined) throwIfAny(findMismatch(pingingClient, client));
  if (nc !== undefined) throwIfAny(findMismatch(connectedNats, nc));
}

/** Why a confirmed subscription cannot send acks; `undefined` if it can. */
export function findSubscriptionIncompatibility(
  subscription: StanSubscriptionObject,
): IncompatibleDependencyError | undefined {
  return findMismatch(confirmedSubscription, subscription);
}

/** Why the patch cannot be applied; `undefined` if it can. */
export function findIncompatibility(patch: VendorPatch, nats: NatsConnection): IncompatibleDependencyError | undefined {
  const { group, consequence } = fallbacks[patch];
  return findMismatch<NatsConnection>(group, nats, consequence);
}

/** Why the driver cannot parse publish acks itself; `undefined` if it can. */
export function findAckIncompatibility(client: StanClient): IncompatibleDependencyError | undefined {
  return findMismatch(ackedClient, client, 'acks of publishes are parsed by the package itself, which is slower');
}

function throwIfAny(problem: IncompatibleDependencyError | undefined): void {
  if (problem !== undefined) throw problem;
}

function findMismatch<T extends object>(
  { of, members }: MemberGroup<T>,
  owner: T,
  fallback?: string,
): IncompatibleDependencyError | undefined {
  const wrong = findWrongMember(members, owner);
  if (wrong === undefined) return undefined;
  const { name, expected, got } = wrong;
  const details = { ...describePackage(of), member: `${of}.${name}`, expected };
  return new IncompatibleDependencyError(details, { got, ...(fallback !== undefined && { fallback }) });
}

function describePackage(
  owner: MemberGroup<unknown>['of'],
): Pick<IncompatibleDependencyError, 'dependency' | 'version' | 'testedVersion'> {
  const streaming = 'node-nats-streaming';
  if (owner === 'Client')
    return { dependency: 'nats', version: installedVersion('nats', [streaming]), testedVersion: '1.4.12' };
  return { dependency: streaming, version: installedVersion(streaming), testedVersion: '0.3.2' };
}
