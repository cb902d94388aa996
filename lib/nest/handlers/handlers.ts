import type { MessageHandler } from '@nestjs/microservices';

import { decodeCronEvent } from '../../core/cron/cron-event.js';
import { replaySubject } from '../../core/dead-letters/dead-letter.js';
import type { Driver, DriverMessage, SubscriptionIdentity } from '../../core/driver/driver.js';
import { listed } from '../../core/errors/describe.js';
import { HandlerConflictError, InvalidOptionError, MessagePatternUnsupportedError } from '../../core/errors/options.js';
import { getInboxConsumer } from '../../core/exactly-once/inbox-gate.js';
import { assertBackoffWithin } from '../../core/options/backoff.js';
import { resolveUngroupedDefaults } from '../../core/options/broadcast.js';
import { assertSchedulable, cronDefaults, overrideSchedule } from '../../core/options/cron.js';
import type { CronDeclaration } from '../../core/options/cron.js';
import type { ResolvedVersionOptions } from '../../core/options/exactly-once.js';
import { createOptionLocation } from '../../core/options/resolve-server.js';
import { assertSubscribable, resolveSubscriptionOptions } from '../../core/options/resolve-subscription.js';
import { isEventStore } from '../../core/options/server-and-client.js';
import type { ResolvedServerOptions } from '../../core/options/server-and-client.js';
import { serviceDefaults } from '../../core/options/service.js';
import { covers, overlaps } from '../../core/options/subject-patterns.js';
import type { ResolvedSubscriptionOptions } from '../../core/options/subscription.js';
import { reserveTimeout } from '../../core/options/timeout.js';
import { DecodedEvent, decodeJsonMessage, jsonCodec } from '../../core/payload/codec.js';
import type { Decoder } from '../../core/payload/codec.js';
import type { ContractRules } from '../../core/payload/contract-rules.js';
import { ValidationOrder } from '../../core/payload/validation-order.js';
import type { StanEventStore } from '../../core/store/event-store.js';
import { assertKeepsVersions } from '../../core/store/inbox-store.js';
import { stanOptionNames } from '../../drivers/stan/stan-option-names.js';
import { contractKey } from '../event-contract.js';
import { assertPattern, cronKey, patternText } from '../metadata/handler-metadata.js';
import type { RegisteredHandler } from './handler-registry.js';

/**
 * Validates all handlers of a server, each alone and against the others, before anything is connected.
 * @throws InvalidOptionError, InvalidSubjectError, HandlerConflictError, MessagePatternUnsupportedError
 */
export function checkHandlers(
  registered: readonly RegisteredHandler[],
  options: ResolvedServerOptions,
  isInHarness = false,
): CheckedHandlers {
  const resolved = registered.map((handler, index) => ({ handler, own: toSubscribable(handler, index, options) }));
  // A durable has one subscriber, so handlers that would inherit the same one stay broadcasts.
  const handlers = resolved.map(({ handler, own }, index) =>
    own.podName !== undefined &&
    resolved.some((other) => other.own !== own && getSubscriptionKey(other.own) === getSubscriptionKey(own))
      ? toSubscribable(handler, index, options, false)
      : own,
  );
  assertNoConflicts(handlers);
  const transactional = selectTransactionalHandlers(handlers);
  const store = resolveStore(options, transactional) ?? resolveCronStore(options, handlers, isInHarness);
  for (const handler of transactional) {
    assertRunsAreKept(handler, store);
    if (handler.options.version !== undefined) assertKeepsVersions(store, `the option version of ${handler.name}`);
  }
  return { handlers, transactional, store };
}

/**
 * Turns handlers with a `podName` into broadcasts if the broker cannot give the pod a durable of its own. Their options
 * never asked for one, so it must not fail the start, or split their events with another subscriber.
 */
export async function resolvePodDurables(
  checked: CheckedHandlers,
  registered: readonly RegisteredHandler[],
  options: ResolvedServerOptions,
  driver: Driver,
  warn: (text: string) => void,
): Promise<CheckedHandlers> {
  const handlers = [...checked.handlers];
  for (const [index, handler] of registered.entries()) {
    const own = handlers[index];
    if (own?.podName === undefined || own.options.durableName === undefined) continue;
    const others = checked.handlers.filter((other) => other !== own).map(toSubscriptionIdentity);
    const problem = await driver.findDurableProblem?.(own.subject, own.options.durableName, others);
    if (problem === undefined) continue;
    warn(`${own.name} runs as a broadcast instead, and misses events while this pod is down: ${problem}`);
    handlers[index] = toSubscribable(handler, index, options, false);
  }
  return { ...checked, handlers, transactional: selectTransactionalHandlers(handlers) };
}

export function toSubscriptionIdentity({
  subject,
  options: { queueGroup, durableName },
}: Pick<SubscribableHandler, 'subject' | 'options'>): SubscriptionIdentity {
  return { subject, queueGroup, durableName };
}

/** The result of {@link checkHandlers}. */
export interface CheckedHandlers {
  readonly handlers: readonly SubscribableHandler[];
  /** The handlers with the option `version` or `inbox`. If there are any, `store` is set. */
  readonly transactional: readonly SubscribableHandler[];
  readonly store: StanEventStore | undefined;
}

/** A handler with its resolved subscription options. */
export interface SubscribableHandler {
  readonly name: string;
  /**
   * Its names in dead letters of earlier releases: by the class with the decorator, or by its position among the
   * handlers.
   */
  readonly formerNames: readonly string[];
  /** The service it belongs to, for dead letters: its queue group, else its durable name, else the client id. */
  readonly service: string;
  /** False if the service name is a client id that is generated at each start. */
  readonly hasStableService: boolean;
  /** Whether replayed dead letters wait for it while it is stopped. */
  readonly hasDurableReplays: boolean;
  /** False if `startAt` is a default. */
  readonly hasOwnStartAt: boolean;
  /** False if `maxInFlight` is the default, which is only an upper limit. */
  readonly hasOwnMaxInFlight: boolean;
  /**
   * The client id, if `queueGroup: false` alone has left it the service's durable in a pod with a stable name. Its records
   * in the event store, and dead letters of earlier releases, may have this name instead of `service`.
   */
  readonly podName: string | undefined;
  readonly subject: string;
  readonly callback: MessageHandler;
  /** Whether it has a `@StanTransaction()` parameter. */
  readonly takesTransaction: boolean;
  readonly options: ResolvedSubscriptionOptions;
  /** Validates its events, if the handler has a contract's decorator. */
  readonly contract: ContractRules | undefined;
  /** Set by `@StanCron`. */
  readonly cron: CronDeclaration | undefined;
}

function toSubscribable(
  handler: RegisteredHandler,
  index: number,
  server: ResolvedServerOptions,
  mayKeepPodDurable = true,
): SubscribableHandler {
  const { pattern, callback, declaredName } = handler;
  const positionalName = `@EventPattern(${patternText(pattern)}) (handler ${index + 1})`;
  const name = handler.name ?? positionalName;
  const subject = assertPattern(pattern, name);
  if (!handler.isEventHandler) throw new MessagePatternUnsupportedError('@MessagePattern', subject);
  // Only `@StanCron` sets this key.
  const declared = handler.options[cronKey] as CronDeclaration | undefined;
  const cron = declared === undefined ? undefined : overrideSchedule(declared, subject, server.schedules);
  const inherited = {
    ...serviceDefaults(server, subject, handler.options),
    ...server.subscription,
    ...(cron !== undefined && cronDefaults),
  };
  const { defaults, hasImpliedPodDurable } = resolveUngroupedDefaults(
    inherited,
    handler.options,
    server,
    mayKeepPodDurable,
  );
  const location = createOptionLocation('handler', name, stanOptionNames);
  const resolved = resolveSubscriptionOptions(handler.options, defaults, location);
  const options = server.connection.driver === undefined ? reserveTimeout(resolved) : resolved;
  if (cron !== undefined) assertSchedulable(subject, cron, options, name);
  assertKnownLimiter(options, server, name);
  const { hasPatterns } = server.connection.driver ?? {};
  assertSubscribable({ subject, subscription: options, connection: server.connection, where: name, hasPatterns });
  assertNoReplayLoop(subject, options, name);
  const { clientId, clientIdIsGenerated, clientIdSource } = server.connection;
  const given = options.queueGroup ?? options.durableName;
  const service = given ?? clientId;
  const hasStableService = given !== undefined || !clientIdIsGenerated;
  // A broadcast handler would leave a durable behind for each pod name.
  const isBroadcastInPod = given === undefined && options.startAt === 'new' && clientIdSource === 'pod';
  const hasOwnStartAt = (handler.options.startAt ?? server.subscription.startAt) !== undefined;
  const formerNames = [declaredName ?? positionalName];
  return {
    name,
    formerNames,
    service,
    hasStableService,
    hasDurableReplays: hasStableService && !isBroadcastInPod,
    hasOwnStartAt,
    hasOwnMaxInFlight: (handler.options.maxInFlight ?? server.subscription.maxInFlight ?? options.perKey) !== undefined,
    podName: hasImpliedPodDurable ? clientId : undefined,
    subject,
    callback,
    takesTransaction: handler.takesTransaction === true,
    options,
    contract: getContract(handler),
    cron,
  };
}

/** A wildcard pattern may match its own replay subject, and would then receive each replayed event forever. */
function assertNoReplayLoop(subject: string, { deadLetter }: ResolvedSubscriptionOptions, owner: string): void {
  if (deadLetter === undefined || !covers(subject, replaySubject(deadLetter.subject))) return;
  const conflict =
    `would cause a loop, since "${subject}" matches its replay subject "${replaySubject(deadLetter.subject)}"; ` +
    'use a subject outside of that pattern';
  throw new InvalidOptionError(
    'deadLetter.subject',
    `a subject whose replays are not handled by ${subject}`,
    deadLetter.subject,
    { owner, conflict },
  );
}

function assertKnownLimiter(
  { rateLimit }: ResolvedSubscriptionOptions,
  { rateLimiters = new Map() }: ResolvedServerOptions,
  owner: string,
): void {
  if (typeof rateLimit !== 'string' || rateLimiters.has(rateLimit)) return;
  const known = rateLimiters.size === 0 ? 'it has none' : listed(rateLimiters.keys());
  const expected = `a name in the server's rateLimiters (${known}), { perSecond: 10 }, or the boolean false`;
  throw new InvalidOptionError('rateLimit', expected, rateLimit, { owner });
}

function getContract({ options }: RegisteredHandler): ContractRules | undefined {
  // Only a contract's decorator sets this key.
  return options[contractKey] as ContractRules | undefined;
}

/**
 * Two members of one queue group in one process would split its events, and a durable allows only one subscriber.
 * Handlers with neither each receive every event, so they do not conflict.
 */
function assertNoConflicts(handlers: readonly SubscribableHandler[]): void {
  const first = new Map<string, SubscribableHandler>();
  for (const handler of handlers) {
    const { queueGroup, durableName } = handler.options;
    if (queueGroup === undefined && durableName === undefined) continue;
    const key = getSubscriptionKey(handler);
    const other = first.get(key);
    if (other !== undefined) {
      const names = { firstHandler: other.name, secondHandler: handler.name };
      throw new HandlerConflictError({ ...names, subject: handler.subject, queueGroup, durableName });
    }
    first.set(key, handler);
  }
}

function getSubscriptionKey({ subject, options }: SubscribableHandler): string {
  return JSON.stringify([subject, options.queueGroup, options.durableName]);
}

/** The service's name in the event store, unless `findHandlersWithServiceRecords()` finds older records. */
export function getRecordOwner({ podName, service, subject }: SubscribableHandler): {
  service: string;
  subject: string;
} {
  return { service: podName ?? service, subject };
}

/** Returns the handlers with the option `version` or `inbox`, after checking them against each other. */
export function selectTransactionalHandlers(handlers: readonly SubscribableHandler[]): SubscribableHandler[] {
  const transactional = handlers.filter(({ options }) => options.version !== undefined || options.inbox !== undefined);
  for (const handler of transactional) assertStableService(handler);
  assertNoStreamConflicts(transactional);
  return transactional;
}

/**
 * The event store of a server; undefined if no handler needs one.
 * @throws InvalidOptionError (STAN_INVALID_OPTION)
 */
export function resolveStore(
  options: Pick<ResolvedServerOptions, 'store'>,
  [needing]: readonly SubscribableHandler[],
): StanEventStore | undefined {
  if (needing === undefined) return undefined;
  const name = needing.options.version === undefined ? 'inbox' : 'version';
  return requireStore(options, `the option ${name} of ${needing.name}`);
}

/** STAN does not deduplicate, so the event store decides which instance publishes a due time. */
function resolveCronStore(
  options: ResolvedServerOptions,
  handlers: readonly SubscribableHandler[],
  isInHarness: boolean,
): StanEventStore | undefined {
  const scheduled = handlers.filter(({ cron }) => cron?.isOff === false);
  if (scheduled[0] === undefined || options.connection.driver !== undefined) return undefined;
  const inHarness = (remedy: string): string =>
    isInHarness ? ` (pass the test harness ${remedy}, or schedules: false)` : '';
  const exclusive = scheduled.find(({ cron }) => cron?.noOverlap === true);
  if (exclusive !== undefined) {
    const conflict = `is not supported on NATS Streaming; use JetStream${inHarness("broker: 'jetstream'")}`;
    throw new InvalidOptionError('noOverlap', 'false', true, { owner: exclusive.name, conflict });
  }
  const remedy = inHarness("server: { store: new MemoryEventStore() }, broker: 'jetstream'");
  return requireStore(options, `the @StanCron of ${scheduled[0].name} on NATS Streaming`, remedy);
}

/** With `inbox` or `version`, the event store counts the runs of an event. */
function assertRunsAreKept({ name, options }: SubscribableHandler, store: StanEventStore | undefined): void {
  if (options.backoffMs === undefined || store?.recordRun === undefined) return;
  const limit = { name: 'retentionMs of the store', ms: store.retentionMs, effect: 'the backoff would start over' };
  assertBackoffWithin(options.backoffMs, limit, name);
}

/** @throws InvalidOptionError (STAN_INVALID_OPTION) */
export function requireStore(
  { store }: Pick<ResolvedServerOptions, 'store'>,
  neededBy: string,
  remedy = '',
): StanEventStore {
  const expected = `a StanEventStore, which ${neededBy} needs${remedy}`;
  const found: unknown = typeof store === 'function' ? store() : store;
  if (isEventStore(found)) return found;
  const conflict = store === undefined ? `is not set, but ${neededBy} needs a StanEventStore${remedy}` : undefined;
  throw new InvalidOptionError('store', expected, found, { owner: 'ServerStan', conflict });
}

/** With a new service name at each start, every event would be applied again. */
function assertStableService({ name, service, hasStableService, options }: SubscribableHandler): void {
  if (hasStableService || options.inbox?.consumer !== undefined) return;
  const option = options.version === undefined ? 'inbox' : 'version';
  const conflict =
    `would keep its records under "${service}", which changes at each start; ` +
    'set a queueGroup, a durableName or a fixed clientId';
  throw new InvalidOptionError(option, 'a queueGroup, a durableName or a fixed clientId', service, {
    owner: name,
    conflict,
  });
}

/** A service applies each version or id once, so two handlers in the same scope would skip each other's events. */
function assertNoStreamConflicts(handlers: readonly SubscribableHandler[]): void {
  const scopes = new Map<string, SubscribableHandler[]>();
  const streams = new Map<string, { readonly rules: string; readonly name: string }>();
  for (const handler of handlers) {
    const { name, subject, options } = handler;
    const { service } = getRecordOwner(handler);
    const { version, queueGroup, durableName } = options;
    const scope = JSON.stringify(getDeduplicationScope(handler));
    const others = scopes.get(scope) ?? [];
    const other = others.find((one) => version === undefined || overlaps(one.subject, subject));
    if (other !== undefined) {
      const names = { firstHandler: other.name, secondHandler: name };
      throw new HandlerConflictError({ ...names, subject, queueGroup, durableName });
    }
    others.push(handler);
    scopes.set(scope, others);
    if (version !== undefined)
      assertSameVersionRules(streams, JSON.stringify([service, version.stream]), name, version);
  }
}

function assertSameVersionRules(
  streams: Map<string, { readonly rules: string; readonly name: string }>,
  stream: string,
  name: string,
  { first, mode }: ResolvedVersionOptions,
): void {
  const rules = `first ${first} and mode "${mode}"`;
  const other = streams.get(stream);
  if (other === undefined) streams.set(stream, { rules, name });
  else if (other.rules !== rules) {
    const conflict = `has ${rules}, but ${other.name} has ${other.rules} for the same stream; give both the same values`;
    throw new InvalidOptionError('version', other.rules, rules, { owner: name, conflict });
  }
}

/** The key under which the store records a handler's events; undefined if it records none. */
function getDeduplicationScope(handler: SubscribableHandler): string | readonly string[] | undefined {
  const { version, inbox } = handler.options;
  if (version !== undefined) return [getRecordOwner(handler).service, version.stream];
  return inbox === undefined ? undefined : getInboxConsumer(getRecordOwner(handler), inbox);
}

/**
 * Returns the function that decodes a handler's events: it deserializes, then validates and upcasts if the handler has
 * a contract. The result is a {@link DecodedEvent} if the deserializer also returned headers.
 */
export function createDecode(
  { contract, cron, options }: SubscribableHandler,
  decoder: Decoder,
): (message: Pick<DriverMessage, 'subject' | 'sequence' | 'data' | 'text' | 'headerText'>) => unknown {
  if (cron !== undefined && options.inbox?.id === 'header') return decodeCronEvent;
  const decode: (message: Pick<DriverMessage, 'subject' | 'data' | 'text' | 'headerText'>) => unknown =
    decoder === jsonCodec || cron !== undefined
      ? decodeJsonMessage
      : ({ subject, data, headerText }) => decoder.decode(subject, data, headerText);
  if (contract === undefined) return decode;
  const order = new ValidationOrder();
  return (message) => {
    const { subject, sequence } = message;
    const read = (value: unknown): unknown => contract.read({ subject, sequence }, value);
    const decoded: unknown = decode(message);
    return decoded instanceof Promise
      ? decoded.then((value: unknown) => readWithin(value, read))
      : order.keep(readWithin(decoded, read));
  };
}

function readWithin(decoded: unknown, read: (value: unknown) => unknown): unknown {
  if (!(decoded instanceof DecodedEvent)) return read(decoded);
  const { headers } = decoded;
  const data = read(decoded.data);
  return data instanceof Promise
    ? data.then((value: unknown) => new DecodedEvent(value, headers))
    : new DecodedEvent(data, headers);
}
