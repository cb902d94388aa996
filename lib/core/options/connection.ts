import { randomBytes } from 'node:crypto';
import { hostname } from 'node:os';

import { InvalidOptionError } from '../errors/options.js';
import { isKeyMaterial, redactServerUrl } from '../errors/redact.js';
import { isSplitInCredentials, parseList } from './parse-settings.js';
import { optionName } from './read-options.js';
import type { OptionLocation, Resolved } from './read-options.js';
import {
  Expect,
  ExpectDurationMs,
  ExpectFraction,
  ExpectGiven,
  ExpectGroup,
  ExpectObject,
  ExpectWholeNumber,
  ExpectWholeSecondsMs,
} from './rules.js';
import { subjectProblem } from './subscription.js';

export const clusterIdExpected = 'the cluster id of the server (a legal subject)';

/** What a client id has to be, completing "expected …". */
export const clientIdExpected = 'letters, digits, "_" and "-", at least one';

const clientIdOrFunctionExpected = `${clientIdExpected}, or a function that returns them`;

/**
 * Backoff and time limits for connecting and reconnecting.
 * @throws InvalidOptionError (STAN_INVALID_OPTION) for an illegal value
 * @publicApi
 */
export class ReconnectOptions {
  /**
   * The delay before the second attempt, which doubles with each further one. While a lost connection is restored, it
   * grows to an eighth of the outage so far. A very short delay floods a starting server.
   * Unit: milliseconds, from 1.
   * @defaultValue 250
   */
  @ExpectDurationMs({ min: 1 })
  readonly initialDelayMs?: number = 250;
  /**
   * The maximum delay between attempts; by default never less than `initialDelayMs`.
   * Unit: milliseconds, from `initialDelayMs`.
   * @defaultValue 10000
   */
  @ExpectDurationMs({ min: 1 })
  readonly maxDelayMs?: number = 10_000;
  /**
   * The random fraction of each delay, so that clients do not all reconnect at once.
   * Unit: 0 to 1.
   * @defaultValue 0.2
   */
  @ExpectFraction()
  readonly jitter?: number = 0.2;
  /**
   * How long to keep reconnecting; forever if not set. After that the status is `disconnected`, and only a restart of
   * the process recovers.
   * Unit: milliseconds, from 1.
   * @defaultValue undefined
   */
  @ExpectDurationMs({ min: 1 })
  readonly giveUpAfterMs?: number | undefined = undefined;
  /**
   * The time allowed for the first connection, including retries. Keep it above the server's startup time.
   * Unit: milliseconds, from 1.
   * @defaultValue 60000
   */
  @ExpectDurationMs({ min: 1 })
  readonly firstConnectTimeoutMs?: number = 60_000;
}

export type ResolvedReconnectOptions = Resolved<ReconnectOptions>;

const legalClientId = /^[a-zA-Z0-9_-]+$/;

/**
 * The server's address, and this client's identity.
 * @throws InvalidOptionError (STAN_INVALID_OPTION) for an illegal value
 * @publicApi
 */
export class StanConnectionOptions {
  /**
   * The STAN server's cluster id (`-cid`). With a wrong id, connecting times out. JetStream ignores it.
   * `forRoot()` has a default; a `ServerStan` or `ClientStan` that you create for STAN yourself needs it.
   * With `forRoot()`: `NATS_CLUSTER_ID`, else `'test-cluster'`.
   * Source: nats-streaming-server 0.25.6 server/server.go (DefaultDiscoverPrefix + "." + cluster id).
   */
  @Expect(clusterIdExpected, (value) => subjectProblem(value) === undefined)
  // Typed as `any` because it is optional with `driver`, while existing programs read it as a string.
  // eslint-disable-next-line @typescript-eslint/no-explicit-any
  declare readonly clusterId?: any;
  /**
   * This client's id: letters, digits, `_` and `-`, or a function that generates them at each start, such as
   * `uniqueClientId('orders')`. Two live processes must not share an id, and a durable without a queue group needs a
   * fixed one. Required without `forRoot()`.
   * With `forRoot()`: the pod name in Kubernetes, else generated.
   * Source: nats-streaming-server 0.25.6 server/server.go (clientIDRegEx, ErrInvalidClientID).
   */
  @ExpectGiven(clientIdOrFunctionExpected)
  @Expect(clientIdOrFunctionExpected, (value) => typeof value === 'function' || isLegalClientId(value))
  declare readonly clientId: string | (() => string);
  /**
   * The URLs of one NATS cluster, as an array or comma-separated: `nats://host:port`, `tls://host:port` or `host:port`.
   * `http://` is read as `nats://`, and the port defaults to 4222. Put IPv6 addresses in brackets. In credentials,
   * percent-encode `,`, `/`, `#`, `?`, `:` and `@`, or pass them in `connection`; errors never show them.
   * With `forRoot()`: `NATS_URL`, if it is set.
   * Source: nats 1.4.12 lib/nats.js (parseOptions, sanitizeUrl).
   * @defaultValue 'nats://127.0.0.1:4222'
   */
  @Expect('a server URL or a non-empty array of them', isStringOrStrings)
  readonly servers?: string | readonly string[] = 'nats://127.0.0.1:4222';
  /**
   * The timeout for connect, subscribe and close requests.
   * Unit: milliseconds, from 1.
   * Source: node-nats-streaming 0.3.2 lib/stan.js (DEFAULT_CONNECT_WAIT).
   * @defaultValue 2000
   */
  @ExpectDurationMs({ min: 1 })
  readonly connectTimeoutMs?: number = 2_000;
  /**
   * The interval between pings to the server. A lost session is detected after `pingIntervalMs × maxPingsOut`.
   * Unit: milliseconds, in whole seconds.
   * Source: node-nats-streaming 0.3.2 lib/stan.js (DEFAULT_PING_INTERVAL), lib/pb/protocol.proto (ConnectRequest).
   * @defaultValue 5000
   */
  @ExpectWholeSecondsMs()
  readonly pingIntervalMs?: number = 5_000;
  /**
   * The number of missed pings after which the session is considered lost.
   * Unit: count, from 2.
   * Source: node-nats-streaming 0.3.2 lib/stan.js (DEFAULT_PING_MAXOUT); stan.go 0.10.4 stan.go (Pings: at least 2).
   * @defaultValue 3
   */
  @ExpectWholeNumber({ min: 2 })
  readonly maxPingsOut?: number = 3;
  /** Backoff and time limits for connecting and reconnecting. */
  @ExpectGroup(ReconnectOptions)
  readonly reconnect?: ReconnectOptions;
  /**
   * Options for the underlying NATS client: `tls`, `user`, `pass`, `token`, `nkey`, `userJWT`, `name` and so on.
   * `userCreds`, `tls.caFile`, `tls.certFile` and `tls.keyFile` are paths of files, which are read at every connect.
   * Options that this package sets, such as `servers`, are rejected.
   * Source: node-nats-streaming 0.3.2 index.d.ts (StanOptions).
   */
  @ExpectObject()
  readonly connection?: object;
  /**
   * The broker: `jetstream()` from `nestjs-stan/jetstream`, or NATS Streaming if omitted.
   * With `forRoot()`: as `NATS_DRIVER` says.
   * @defaultValue undefined
   */
  @Expect('what jetstream() of nestjs-stan/jetstream returns (only StanModule.forRoot() takes a name)', isDriverChoice)
  readonly driver?: StanDriverChoice | undefined = undefined;
}

/** Options whose type changes when they are resolved. */
/**
 * How `forRoot()` derived a client id: from the name of the `pod`, which may change with each deploy; or for the
 * `publisher`, which owns no durables and may switch to another id.
 */
export type ClientIdSource = 'pod' | 'publisher';

/** The key under which `forRoot()` passes a {@link ClientIdSource} along with the options. */
export const clientIdSourceKey = Symbol('nestjs-stan.clientIdSource');

interface ResolvedParts {
  /** Empty for JetStream. */
  clusterId: string;
  /** The result, if the user gave a function. */
  clientId: string;
  /** True if the user gave a function, so the id may differ at the next start. */
  clientIdIsGenerated: boolean;
  /** Absent if the user chose the id. */
  clientIdSource?: ClientIdSource;
  /** Complete URLs; they may hold credentials, so show them only through an error or `redactServerUrl`. */
  servers: readonly string[];
  reconnect: ResolvedReconnectOptions;
  connection: Readonly<Record<string, unknown>>;
}

export type ResolvedConnectionOptions = Resolved<StanConnectionOptions, ResolvedParts>;

function isStringOrStrings(value: unknown): boolean {
  if (typeof value === 'string') return true;
  return Array.isArray(value) && value.length > 0 && value.every((item) => typeof item === 'string');
}

const defaultPort = '4222';
const anyUrl = 'a server URL such as "nats://127.0.0.1:4222"';
const clientAddress = 'the address for clients (port 4222 by default), not that of the monitoring port';
const schemes: readonly string[] = ['nats:', 'tls:'];

/**
 * Normalizes the `servers` option to complete URLs, with the default scheme and port.
 * @throws InvalidOptionError (STAN_INVALID_OPTION); never shows user, password or token
 */
export function parseServerUrls(servers: string | readonly string[], location: OptionLocation): readonly string[] {
  const entries = parseList(servers);
  // A list with only empty entries is rejected like an empty address.
  const texts = entries.length === 0 && (typeof servers === 'string' || servers.length > 0) ? [''] : entries;
  if (isSplitInCredentials(texts)) {
    const expected =
      'a "," in a user, password or token percent-encoded ("%2C"), and each further URL to begin with nats://';
    throw new InvalidOptionError(optionName(location, 'servers'), expected, redactServerUrl(texts.join(',')), {
      owner: location.owner,
    });
  }
  return Object.freeze(
    texts.map((text, index) => {
      // An entry before an "@" may be the first part of a password.
      const rest = texts.slice(index + 1);
      const quoted = rest.some((later) => later.includes('@')) ? [text, ...rest].join(',') : text;
      return parseServerUrl(text, quoted, location);
    }),
  );
}

/** node-nats-streaming accepts any scheme, and many programs use `http://`. */
const webScheme = /^http:(?=\/\/)/i;
const monitoringPages = /^http:\/\/[^/]*:8222\/?$/i;

function parseServerUrl(given: string, quoted: string, location: OptionLocation): string {
  const text = given.replace(webScheme, 'nats:');
  const url = toUrl(text.replace(userInfo, literalPercents));
  const problem =
    unreadableSecret(text) ??
    (monitoringPages.test(given) ? clientAddress : url === undefined ? anyUrl : findUrlProblem(url));
  if (url === undefined || problem !== undefined) {
    throw new InvalidOptionError(optionName(location, 'servers'), problem ?? '', redactServerUrl(quoted), {
      owner: location.owner,
    });
  }
  const secret = url.password === '' ? '' : `:${url.password}`;
  const user = url.username === '' && secret === '' ? '' : `${url.username}${secret}@`;
  return `${url.protocol}//${user}${url.hostname}:${url.port || defaultPort}`;
}

/** User and password of a server URL, or its token. */
const userInfo = /(?<=^(?:[a-z][a-z0-9+.-]*:\/\/)?)(?![a-z][a-z0-9+.-]*:\/\/).*(?=@)/i;

/** Passwords are often pasted unencoded, so a `%` that starts no valid escape is literal, as in `50%off`. */
function literalPercents(secret: string): string {
  return secret.replace(/(?:%[0-9a-f]{2})+|%/gi, (text) => (isDecodable(text) ? text : text.replaceAll('%', '%25')));
}

function isDecodable(text: string): boolean {
  try {
    return decodeURIComponent(text) !== '';
  } catch {
    return false;
  }
}

/** These characters would end the userinfo part of the URL. */
function unreadableSecret(text: string): string | undefined {
  const [secret = ''] = userInfo.exec(text) ?? [];
  if (!/[#/?\s]/.test(secret)) return undefined;
  return (
    'user and password with "#", "/", "?" and spaces percent-encoded ("%23", "%2F", "%3F", "%20"), ' +
    'or given as connection.user and connection.pass'
  );
}

function toUrl(text: string): URL | undefined {
  if (text === '' || /\s/.test(text)) return undefined;
  try {
    return new URL(text.includes('://') ? text : `nats://${text}`);
  } catch {
    // The parser's error quotes the whole text, password included, so it is not even kept as a cause.
    return undefined;
  }
}

function findUrlProblem(url: URL): string | undefined {
  if (!schemes.includes(url.protocol)) return 'a URL with the scheme nats:// or tls://';
  // A bare port, or an unexpanded variable.
  if (/^\d*$|[${}]/.test(url.hostname) || isKeyMaterial(url.hostname)) return 'a URL with a host name';
  if (url.port === '0') return 'a URL with a port from 1 to 65535';
  if (!['', '/'].includes(url.pathname) || url.search !== '' || url.hash !== '')
    return 'a URL that ends after the port';
  return undefined;
}

const maxPrefixLength = 64;
const maxHostLength = 32;
const randomByteCount = 6;

/**
 * Whether the server accepts a client id.
 * Source: nats-streaming-server 0.25.6 server/server.go (clientIDRegEx).
 */
export function isLegalClientId(clientId: unknown): clientId is string {
  return typeof clientId === 'string' && legalClientId.test(clientId);
}

/**
 * Creates a `clientId` option that generates a new id at each start: the prefix, the host name and a random part, at
 * most 110 characters. It cannot be used for a durable without a queue group, which the server stores under the client
 * id.
 * @param prefix - letters, digits, `_` and `-`; 1 to 64 characters
 * @throws InvalidOptionError (STAN_INVALID_OPTION)
 * @publicApi
 */
export function uniqueClientId(prefix: string): () => string {
  if (!isLegalClientId(prefix) || prefix.length > maxPrefixLength) {
    const expected = `${clientIdExpected} and at most ${maxPrefixLength}`;
    throw new InvalidOptionError('prefix', expected, prefix, { owner: 'uniqueClientId()' });
  }
  const createId = (): string =>
    [prefix, hostPart(), randomBytes(randomByteCount).toString('hex')].filter((part) => part !== '').join('-');
  optionSources.set(createId, { prefix });
  return createId;
}

/** The arguments behind each result of `uniqueClientId()` and `jetstream()`, since closures cannot be compared. */
export const optionSources = new WeakMap<object, object>();

function hostPart(): string {
  return hostname()
    .replace(/[^a-zA-Z0-9_-]+/g, '-')
    .slice(0, maxHostLength)
    .replace(/^-+|-+$/g, '');
}

/** The key of the driver factory. A global symbol, because each entry point may be loaded as both ESM and CommonJS. */
export const driverFactoryKey = Symbol.for('nestjs-stan.driver');

/**
 * An opaque value that selects a broker, as returned by `jetstream()` from `nestjs-stan/jetstream`.
 * @publicApi
 */
export interface StanDriverChoice {
  /** The broker's name. */
  readonly broker: string;
  /** The value of OpenTelemetry's `messaging.system`. */
  readonly messagingSystem: string;
  /** Whether handlers may use wildcards, such as `orders.*.created`. */
  readonly hasPatterns?: boolean;
}

export function isDriverChoice(value: unknown): value is StanDriverChoice {
  return typeof value === 'object' && value !== null && driverFactoryKey in value;
}

/**
 * Option names of the underlying client and of other transports, for validation and suggestions. The driver supplies
 * them.
 */
export interface DriverOptionNames {
  /** Options that are passed through in `connection`. */
  readonly passedOn: readonly string[];
  /** Options that the driver sets, and that are therefore rejected in `connection`. */
  readonly setByDriver: readonly string[];
  /** The names that other clients and transports use for each of our options. */
  readonly otherNames: Readonly<Record<string, readonly string[]>>;
}
