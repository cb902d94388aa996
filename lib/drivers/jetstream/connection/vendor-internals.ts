import type * as Nats from '@nats-io/transport-node';

import { ConnectFailedError } from '../../../core/errors/connection.js';
import { installedVersion } from '../../../core/errors/installed-version.js';
import { IncompatibleDependencyError } from '../../../core/errors/options.js';
import { findWrongMember } from '../../shared/vendor-check.js';

/**
 * The internals of the NATS client that this driver uses. They are the fast path: delivery through the client's public
 * methods is much slower. That package still changes, so the driver falls back to those methods if a member is missing.
 * Source: @nats-io/nats-core 3.3.1 lib/protocol.js, lib/parser.js.
 */
export interface ClientProtocol {
  /** Splits the stream into messages; replaced after each reconnect. */
  readonly parser: ClientParser;
  /** The server's INFO in this connection. */
  readonly info: { readonly headers?: boolean; readonly max_payload?: number } | undefined;
  /** The counters behind `stats()`. */
  outMsgs: number;
  outBytes: number;
  inMsgs: number;
  inBytes: number;
  /** Queues complete commands; they are sent in the next microtask, in order with all others. */
  sendCommand(commands: Uint8Array): void;
}

export interface ClientParser {
  /** 0 if the next byte begins a command. */
  readonly state: number;
  parse(bytes: Uint8Array): void;
}

/** The client's state in which the next byte begins a command. */
export const betweenCommands = 0;
const dependency = '@nats-io/nats-core';
const fallback = 'events, acks and publishes go through the public methods of the package, which are slower';

const protocolMembers = {
  parser: 'an object',
  sendCommand: 'a function',
  info: 'an object',
  outMsgs: 'a number',
  outBytes: 'a number',
  inMsgs: 'a number',
  inBytes: 'a number',
} as const;

const parserMembers = { state: 'a number', parse: 'a function' } as const;

/** The internals of an open connection, or an error that says why they cannot be used. */
export function getProtocol(connection: NatsConnection): ClientProtocol | IncompatibleDependencyError {
  const { protocol } = connection as { readonly protocol?: ClientProtocol };
  return (
    mismatch('NatsConnectionImpl', { protocol: 'an object' }, connection) ??
    mismatch('ProtocolHandler', protocolMembers, protocol ?? {}) ??
    mismatch('Parser', parserMembers, protocol?.parser ?? {}) ??
    (protocol as ClientProtocol)
  );
}

/**
 * Parses the bytes of a command as the client does: with a second parser of its class, and a copy of its protocol that has
 * a single subscription.
 */
export function readNative(protocol: ClientProtocol, command: Uint8Array): NatsMessage | undefined {
  let message: NatsMessage | undefined;
  const subscription = {
    received: 0,
    callback: (_error: unknown, taken: NatsMessage) => {
      message = taken;
    },
  };
  const protocolCopy: unknown = Object.create(protocol, {
    subscriptions: { value: { sidCounter: 1, get: () => subscription } },
    inMsgs: { value: 0, writable: true },
    inBytes: { value: 0, writable: true },
  });
  const Parser = protocol.parser.constructor as new (dispatcher: unknown) => ClientParser;
  new Parser(protocolCopy).parse(command);
  return message;
}

interface DialingProtocol {
  /** One attempt to connect to one server, from resolving its name to the login. */
  _doDial?: (server: unknown) => Promise<void>;
  readonly transport?: { readonly closeError?: Error };
}

/** The server's `-ERR` messages, which the client also emits as a status. */
const emittedErrors = ['AuthorizationError', 'UserAuthenticationExpiredError', 'ProtocolError'];

/**
 * Reports why an attempt to reconnect has failed in the network or in the TLS handshake, which the client does not.
 * Source: @nats-io/nats-core 3.3.1 lib/protocol.js (dodialLoop).
 */
export function watchReconnects(connection: NatsConnection, onFailed: (error: unknown) => void): void {
  const { protocol } = connection as { readonly protocol?: DialingProtocol };
  const dial = protocol?._doDial;
  if (protocol === undefined || dial === undefined) return;
  protocol._doDial = async (server) => {
    const before = protocol.transport;
    try {
      await dial.call(protocol, server);
    } catch (error) {
      // With TLS 1.3 the server rejects a client certificate after the handshake, and the attempt itself only times out.
      const cause = (protocol.transport === before ? undefined : protocol.transport?.closeError) ?? error;
      if (!(error instanceof Error && emittedErrors.includes(error.name))) onFailed(cause);
      throw error;
    }
  };
}

type Members = Parameters<typeof findWrongMember>[0];

function mismatch(of: string, members: Members, owner: object): IncompatibleDependencyError | undefined {
  const wrong = findWrongMember(members, owner);
  if (wrong === undefined) return undefined;
  const version = installedVersion(dependency, ['@nats-io/transport-node']);
  const details = {
    dependency,
    version,
    testedVersion: '3.3.1',
    member: `${of}.${wrong.name}`,
    expected: wrong.expected,
  };
  return new IncompatibleDependencyError(details, { got: wrong.got, fallback });
}

export type NatsPackage = typeof Nats;

export type VendorConnect = NatsPackage['connect'];

export type NatsConnection = Nats.NatsConnection;

export type NatsMessage = Nats.Msg;

export type NatsSubscription = Nats.Subscription;

export type NatsOptions = Nats.NodeConnectionOptions;

/**
 * Imports the NATS client, an optional peer dependency, when the first connection is opened.
 * @throws ConnectFailedError (STAN_CONNECT_FAILED) that says what to install
 */
export async function importNats(servers: readonly string[]): Promise<NatsPackage> {
  try {
    return await import('@nats-io/transport-node');
  } catch (cause) {
    throw new ConnectFailedError(servers, 'nestjs-stan/jetstream needs the package @nats-io/transport-node', {
      retryable: false,
      advice: 'npm install @nats-io/transport-node',
      cause,
    });
  }
}

/**
 * Wraps header text for `publish()`, which only calls `encode()` on it. Building the client's own headers would double
 * the cost of a publish.
 * Source: @nats-io/nats-core 3.3.1 lib/protocol.js (publish).
 */
export function rawHeaders(text: string): Nats.MsgHdrs {
  return { encode: () => Buffer.from(text, 'latin1') } as unknown as Nats.MsgHdrs;
}
