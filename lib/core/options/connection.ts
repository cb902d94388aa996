import { randomBytes } from 'node:crypto';
import { hostname } from 'node:os';

import { redactServerUrl } from '../errors/describe.js';
import { InvalidOptionError } from '../errors/options.js';
import {
  Expect,
  ExpectDurationMs,
  ExpectFraction,
  ExpectGiven,
  ExpectGroup,
  ExpectObject,
  ExpectWholeNumber,
  ExpectWholeSecondsMs,
  optionName,
} from './rules.js';
import type { OptionLocation, Resolved } from './rules.js';
import { parseList } from './parse-settings.js';
import { subjectProblem } from './subscription.js';

export const clusterIdExpected = 'the cluster id of the server (a legal subject)';

/** What a client id has to be, completing "expected …". */
export const clientIdExpected = 'letters, digits, "_" and "-", at least one';

const clientIdOrFunctionExpected = `${clientIdExpected}, or a function that returns them`;

/**
 * How sessions are opened: the first one, and every later one after a loss.
 * @throws InvalidOptionError (STAN_INVALID_OPTION) for an illegal value
 * @publicApi
 */
export class ReconnectOptions {
  /**
   * Delay before the second attempt; it doubles with every further one. Once JetStream was connected, it grows to an
   * eighth of the time that the server has been away.
   * Unit: milliseconds, 1 to 2147483647. Too short a delay floods a server that is just starting.
   * node-nats-streaming 0.3.2 never opens a second session.
   * @defaultValue 250
   */
  @ExpectDurationMs({ min: 1 })
  readonly initialDelayMs?: number = 250;
  /**
   * Longest delay between two attempts.
   * Unit: milliseconds, `initialDelayMs` to 2147483647; if only `initialDelayMs` is set, and is longer than this default,
   * it applies here too. A long delay keeps events waiting after the server is back.
   * @defaultValue 10000
   */
  @ExpectDurationMs({ min: 1 })
  readonly maxDelayMs?: number = 10_000;
  /**
   * Random share of each delay, so that many clients do not reconnect at the same moment.
   * Unit: fraction, 0 to 1. With 0 all clients of a restarted server reconnect at once.
   * @defaultValue 0.2
   */
  @ExpectFraction()
  readonly jitter?: number = 0.2;
  /**
   * Time without a session after which the client stops trying and the status becomes `disconnected`.
   * Unit: milliseconds, 1 to 2147483647; `undefined` tries forever. With a short time, a server restart becomes an outage
   * that only a restart of this process ends.
   * @defaultValue undefined
   */
  @ExpectDurationMs({ min: 1 })
  readonly giveUpAfterMs?: number | undefined = undefined;
  /**
   * Time allowed for opening the first session, including all retries; then connecting fails.
   * Unit: milliseconds, 1 to 2147483647. Keep it above the time the server needs to start, if both start together.
   * @defaultValue 60000
   */
  @ExpectDurationMs({ min: 1 })
  readonly firstConnectTimeoutMs?: number = 60_000;
}

export type ResolvedReconnectOptions = Resolved<ReconnectOptions>;

const legalClientId = /^[a-zA-Z0-9_-]+$/;

/**
 * How to reach the server, and as whom.
 * @throws InvalidOptionError (STAN_INVALID_OPTION) for an illegal value
 * @publicApi
 */
export class StanConnectionOptions {
  /**
   * The STAN cluster id of the server, its `-cid`. Required, unless `driver` selects another broker, which ignores it.
   * Limits: a legal subject, because requests go to subjects that end with it. With a wrong id nothing answers, and
   * connecting times out.
   * Source: nats-streaming-server 0.25.6 server/server.go (DefaultDiscoverPrefix + "." + cluster id).
   */
  @Expect(clusterIdExpected, (value) => subjectProblem(value) === undefined)
  // A string. Typed as `any` since it may be left out with `driver`, while programs without it read a string.
  // eslint-disable-next-line @typescript-eslint/no-explicit-any
  declare readonly clusterId?: any;
  /**
   * The name that this process registers with the server: a fixed string, or a function that generates one at each start,
   * such as `uniqueClientId('orders')`.
   * Limits: letters, digits, `_` and `-`, at least one. Two live processes with the same id take the session from each
   * other, and an id that changes loses the position of a durable without a queue group.
   * Source: nats-streaming-server 0.25.6 server/server.go (clientIDRegEx, ErrInvalidClientID).
   */
  @ExpectGiven(clientIdOrFunctionExpected)
  @Expect(clientIdOrFunctionExpected, (value) => typeof value === 'function' || isLegalClientId(value))
  declare readonly clientId: string | (() => string);
  /**
   * One server URL or several, as an array or comma-separated: `nats://host:port`, `tls://host:port` or `host:port`;
   * `http://` stands for `nats://`.
   * Limits: at least one. The scheme defaults to `nats://`, the port to 4222. Percent-encode `,`, `/`, `#`, `?`, `:` and
   * `@` in user, password and token, or pass them in `connection`; a `%` that begins no escape stands for itself; errors never show them. Put an IPv6 address in
   * brackets. All servers must belong to one NATS cluster.
   * Source: nats 1.4.12 lib/nats.js (parseOptions, sanitizeUrl).
   * @defaultValue 'nats://127.0.0.1:4222'
   */
  @Expect('a server URL or a non-empty array of them', isStringOrStrings)
  readonly servers?: string | readonly string[] = 'nats://127.0.0.1:4222';
  /**
   * Time the server may take to answer a connect, subscribe or close request.
   * Unit: milliseconds, 1 to 2147483647. Below the server's actual response time every session fails.
   * Source: node-nats-streaming 0.3.2 lib/stan.js (DEFAULT_CONNECT_WAIT).
   * @defaultValue 2000
   */
  @ExpectDurationMs({ min: 1 })
  readonly connectTimeoutMs?: number = 2_000;
  /**
   * Time between two pings of this client to the STAN server.
   * Unit: milliseconds; whole seconds only, at least 1000, because the protocol has int32 seconds. Multiplied by
   * `maxPingsOut` it is how long it takes to notice that the server lost this session.
   * Source: node-nats-streaming 0.3.2 lib/stan.js (DEFAULT_PING_INTERVAL), lib/pb/protocol.proto (ConnectRequest).
   * @defaultValue 5000
   */
  @ExpectWholeSecondsMs()
  readonly pingIntervalMs?: number = 5_000;
  /**
   * Number of unanswered pings after which the session counts as lost.
   * Unit: count, 2 to 2147483647. With a low value a short pause of the server costs the session.
   * Source: node-nats-streaming 0.3.2 lib/stan.js (DEFAULT_PING_MAXOUT); stan.go 0.10.4 stan.go (Pings: at least 2).
   * @defaultValue 3
   */
  @ExpectWholeNumber({ min: 2 })
  readonly maxPingsOut?: number = 3;
  /** How sessions are opened and re-opened. */
  @ExpectGroup(ReconnectOptions)
  readonly reconnect?: ReconnectOptions;
  /**
   * Options passed to the NATS client unchanged: `tls`, `user`, `pass`, `token`, `nkey`, `userJWT`, `name` and so on. `userCreds`
   * is the path of a credentials file, for JetStream too; it is read again at each login.
   * Limits: options that this package sets itself (`servers`, `connectTimeout`, `stanPingInterval` …) are refused here.
   * Source: node-nats-streaming 0.3.2 index.d.ts (StanOptions).
   */
  @ExpectObject()
  readonly connection?: object;
  /**
   * Another broker, such as `jetstream()` of `nestjs-stan/jetstream`. Without it: NATS Streaming.
   * @defaultValue undefined
   */
  @Expect('what jetstream() of nestjs-stan/jetstream returns', isDriverChoice)
  readonly driver?: StanDriverChoice | undefined = undefined;
}

/** Options whose type changes when they are resolved. */
interface ResolvedParts {
  /** Empty for a broker that has none. */
  clusterId: string;
  /** The result, if the user gave a function. */
  clientId: string;
  /** True if the user gave a function, so the id may differ at the next start. */
  clientIdIsGenerated: boolean;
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
const clientAddress = 'the address for clients, with port 4222 by default, not that of the monitoring pages';
const schemes: readonly string[] = ['nats:', 'tls:'];

/**
 * Turns the `servers` option into complete URLs: one string may hold several, joined by commas; the scheme is `nats://`
 * and the port 4222 by default.
 * @throws InvalidOptionError (STAN_INVALID_OPTION); never shows user, password or token
 */
export function parseServerUrls(servers: string | readonly string[], location: OptionLocation): readonly string[] {
  const entries = parseList(servers);
  // A list of nothing but empty places is refused as an empty address is.
  const texts = entries.length === 0 && (typeof servers === 'string' || servers.length > 0) ? [''] : entries;
  return Object.freeze(texts.map((text) => parseServerUrl(text, location)));
}

/** node-nats-streaming takes any scheme, and many programs for it say `http://`. */
const webScheme = /^http:(?=\/\/)/i;
const monitoringPages = /^http:\/\/[^/]*:8222\/?$/i;

function parseServerUrl(given: string, location: OptionLocation): string {
  const text = given.replace(webScheme, 'nats:');
  const url = toUrl(text.replace(userInfo, literalPercents));
  const problem =
    unreadableSecret(text) ??
    (monitoringPages.test(given) ? clientAddress : url === undefined ? anyUrl : findUrlProblem(url));
  if (url === undefined || problem !== undefined) {
    throw new InvalidOptionError(optionName(location, 'servers'), problem ?? '', redactServerUrl(given), {
      owner: location.owner,
    });
  }
  const secret = url.password === '' ? '' : `:${url.password}`;
  const user = url.username === '' && secret === '' ? '' : `${url.username}${secret}@`;
  return `${url.protocol}//${user}${url.hostname}:${url.port || defaultPort}`;
}

/** User and password of a server URL, or its token. */
const userInfo = /(?<=^(?:[a-z][a-z0-9+.-]*:\/\/)?)(?![a-z][a-z0-9+.-]*:\/\/).*(?=@)/i;

/** A password is often pasted as it is: a percent sign that begins no escape stands for itself, as in `50%off`. */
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

/** These end the part of a URL that the password stands in. */
function unreadableSecret(text: string): string | undefined {
  const [secret = ''] = userInfo.exec(text) ?? [];
  if (!/[#/?\s]/.test(secret)) return undefined;
  return (
    'user and password with "#", "/", "?" and blanks percent-encoded ("%23", "%2F", "%3F", "%20"), ' +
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
  // A port alone, or a variable that nothing has replaced.
  if (/^\d*$|[${}]/.test(url.hostname)) return 'a URL with a host name';
  if (url.port === '0') return 'a URL with a port from 1 to 65535';
  if (!['', '/'].includes(url.pathname) || url.search !== '' || url.hash !== '')
    return 'a URL that ends after the port';
  return undefined;
}

const maxPrefixLength = 64;
const maxHostLength = 32;
const randomByteCount = 6;

/**
 * Tells whether the server takes a client id.
 * Source: nats-streaming-server 0.25.6 server/server.go (clientIDRegEx).
 */
export function isLegalClientId(clientId: unknown): clientId is string {
  return typeof clientId === 'string' && legalClientId.test(clientId);
}

/**
 * Makes a `clientId` option that is another one at every start: prefix, host name and a random part, at most 110
 * characters. A durable without a queue group refuses it, since the server would keep that durable under the old id.
 * @param prefix - letters, digits, `_` and `-`; 1 to 64 characters
 * @throws InvalidOptionError (STAN_INVALID_OPTION)
 * @publicApi
 */
export function uniqueClientId(prefix: string): () => string {
  if (!isLegalClientId(prefix) || prefix.length > maxPrefixLength) {
    const expected = `${clientIdExpected} and at most ${maxPrefixLength}`;
    throw new InvalidOptionError('prefix', expected, prefix, { owner: 'uniqueClientId()' });
  }
  return () =>
    [prefix, hostPart(), randomBytes(randomByteCount).toString('hex')].filter((part) => part !== '').join('-');
}

function hostPart(): string {
  return hostname()
    .replace(/[^a-zA-Z0-9_-]+/g, '-')
    .slice(0, maxHostLength)
    .replace(/^-+|-+$/g, '');
}

/**
 * The property of a choice that holds its driver. Registered, since each entry point of the package may be loaded as an ES
 * module and as CommonJS.
 */
export const driverFactoryKey = Symbol.for('nestjs-stan.driver');

/**
 * Another broker than NATS Streaming, as `jetstream()` of `nestjs-stan/jetstream` makes it. Opaque.
 * @publicApi
 */
export interface StanDriverChoice {
  /** What the broker is called. */
  readonly broker: string;
  /** What OpenTelemetry's `messaging.system` is for it. */
  readonly messagingSystem: string;
  /** Whether a handler may have a pattern such as `orders.*.created` for a subject. */
  readonly hasPatterns?: boolean;
}

export function isDriverChoice(value: unknown): value is StanDriverChoice {
  return typeof value === 'object' && value !== null && driverFactoryKey in value;
}

/**
 * Option names that are not ours: those of the client that the default driver is built on, and what other clients call
 * our options. They stand beside the driver; core only looks them up.
 */
export interface DriverOptionNames {
  /** What the client takes in `connection`, as it is given. */
  readonly passedOn: readonly string[];
  /** What the driver sets in the client itself, so that it is refused in `connection`. */
  readonly setByDriver: readonly string[];
  /** The names that other clients and transports have for an option, by our name. */
  readonly otherNames: Readonly<Record<string, readonly string[]>>;
}
