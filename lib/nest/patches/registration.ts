import { NestMicroservice, Transport } from '@nestjs/microservices';
import type { MessageHandler } from '@nestjs/microservices';

import { assertPattern, getDeclarations, getNestPatterns, notePatterns } from '../metadata/handler-metadata.js';
import type { DeclaredPattern, NestPatterns } from '../metadata/handler-metadata.js';
import { closeBeforeProviders } from './shutdown-order.js';
import { DirectCalls } from './direct-call.js';
import { findNatsHandlers, findOtherTransportHandlers, findIgnoredMethods } from '../diagnostics/ignored-methods.js';
import type { NatsHandler, IgnoredMethod, NestModules } from '../diagnostics/ignored-methods.js';
import { watchLateGlobals } from './late-globals.js';
import type { NestApp as LateGlobalsApp } from './late-globals.js';
import { patchExceptionFilters } from './exception-filters.js';
import type { FiltersContext } from './exception-filters.js';
import { restoreReplacedMethods } from '../metadata/replaced-methods.js';
import { watchRuns } from './method-tracking.js';
import type { RunCreator } from './method-tracking.js';
import type { ContextCreator } from '../internals/calls/shorter-call.js';
import { sharedBetweenCopies } from './shared-between-copies.js';

/**
 * Tells a server which controller each handler belongs to. Nest passes only the bare function, which is the same for
 * all subclasses of one base, and says nothing about methods that it ignores. If Nest's objects are not as expected,
 * nothing is watched, and handlers are named after the class that has the decorator.
 */
export function patchRegistration(prototype: object = NestMicroservice.prototype): void {
  notePatterns();
  if (Object.hasOwn(prototype, alreadyWatched)) return;
  Object.defineProperty(prototype, alreadyWatched, { value: true });
  const original: unknown = Reflect.get(prototype, 'registerListeners');
  if (typeof original !== 'function') return;
  const replacement = function (this: NestInternals): unknown {
    const { serverInstance, container } = this;
    if (serverInstance !== undefined && container !== undefined)
      transportsIn(container).add(serverInstance.transportId);
    const listener = serverInstance?.[listenerKey];
    const register = () => Reflect.apply(original, this, []) as unknown;
    return listener === undefined ? register() : registerWatched(this, listener, register);
  };
  Object.defineProperty(prototype, 'registerListeners', { value: replacement, configurable: true, writable: true });
}

function registerWatched(nest: NestInternals, listener: RegistrationListener, register: () => unknown): unknown {
  listener.registeredBy?.(() => nest.registerListeners?.());
  if (nest.serverInstance !== undefined && !closeBeforeProviders(nest, nest.serverInstance)) listener.closesLate?.();
  watchLateGlobals(nest, (method) => listener.cameLate?.(method));
  const modules = nest.container?.getModules?.();
  if (modules !== undefined) {
    const registered = new Set(modules.values());
    const running = transportsIn(nest.container ?? modules);
    let count = 0;
    let ignored: readonly IgnoredMethod[] = [];
    listener.surveyed((transportId, hasHandlers) => {
      // Called by each health check; only a module that is loaded later can change the result.
      if (modules.size !== count)
        ignored = [
          ...findIgnoredMethods(modules, registered, transportId),
          ...(hasHandlers ? [] : findOtherTransportHandlers(modules, transportId, running)),
        ];
      count = modules.size;
      return ignored;
    });
  }
  const { container } = nest;
  if (container !== undefined && modules !== undefined)
    listener.besideNats?.(() => (transportsIn(container).has(Transport.NATS) ? findNatsHandlers(modules) : []));
  const listeners = nest.microservicesModule?.listenersController;
  const original = listeners?.registerPatternHandlers;
  if (listeners === undefined || original === undefined) return register();
  const { contextCreator, exceptionFiltersContext } = listeners;
  if (exceptionFiltersContext !== undefined) patchExceptionFilters(exceptionFiltersContext);
  if (contextCreator !== undefined) watchRuns(contextCreator);
  const calls = new DirectCalls();
  listeners.registerPatternHandlers = function (wrapper, server, ...rest) {
    const owner = ownerOf(wrapper);
    if (wrapper.instance !== undefined) {
      restoreReplacedMethods(wrapper.instance);
      refuseSymbols(wrapper.instance, wrapper.metatype?.name ?? '');
    }
    listener.registering(owner);
    try {
      return Reflect.apply(original, listeners, [wrapper, reportingServer(server, calls), ...rest]);
    } finally {
      listener.registering(undefined);
    }
  };
  if (contextCreator?.create !== undefined) listeners.contextCreator = calls.watched(contextCreator);
  try {
    return register();
  } finally {
    listeners.registerPatternHandlers = original;
    if (contextCreator !== undefined) listeners.contextCreator = contextCreator;
  }
}

/**
 * The handlers that Nest registers on a server, one for each pattern, with the options of its own decorator. Nest
 * itself passes one set of options for all patterns of a method, and only the patterns of the topmost decorator.
 */
export class HandlerRegistry implements RegistrationListener {
  private owner: HandlerOwner | undefined;
  private findIgnoredMethods: FindIgnored | undefined;
  private findHandlersOfNats: (() => readonly NatsHandler[]) | undefined;
  /** True if a copy of Nest has registered handlers that {@link patchRegistration} does not watch. */
  private isOnUnknownNest = false;
  private isClosedLate = false;
  private registered: RegisteredHandler[] = [];
  private register: (() => unknown) | undefined;
  /** By the extras, one object per method, and by the controller, since subclasses share the methods of their base. */
  private readonly registrations = new Map<object, Map<unknown, Registration>>();
  private readonly late = new Set<string>();

  constructor(private readonly warn: (text: string) => void) {}

  get handlers(): readonly RegisteredHandler[] {
    return this.registered;
  }

  registering(owner: HandlerOwner | undefined): void {
    this.owner = owner;
  }

  surveyed(findIgnored: FindIgnored): void {
    this.findIgnoredMethods = findIgnored;
  }

  registeredBy(register: () => unknown): void {
    this.register = register;
  }

  closesLate(): void {
    this.isClosedLate = true;
  }

  besideNats(findHandlers: () => readonly NatsHandler[]): void {
    this.findHandlersOfNats = findHandlers;
  }

  cameLate(method: string): void {
    if (this.late.has(method) || this.registered.length === 0) return;
    this.late.add(method);
    this.warn(
      `${method}() came too late: events are handled without what it sets; call it before startService(), or before ` +
        'connectMicroservice()',
    );
  }

  /** The handlers that Nest's own NATS transport has, if the app has that transport, too. */
  handlersOfNats(): readonly NatsHandler[] {
    return this.findHandlersOfNats?.() ?? [];
  }

  /** Nest registers the handlers again: it chooses them by the transport id, which has changed. */
  registerAgain(): void {
    if (this.register === undefined) return;
    this.registered = [];
    this.registrations.clear();
    this.register();
  }

  /** Reasons why events will not be handled, or not correctly; a sentence each. */
  findProblems(transportId: unknown): string[] {
    const ignored = this.findIgnoredMethods?.(transportId, this.registered.length > 0) ?? [];
    const problems = ignored.map(({ name, reason }) => `${name} is not subscribed: ${reason}`);
    const ofNest = [...(this.isOnUnknownNest ? [unknownNest] : []), ...(this.isClosedLate ? [closedLate] : [])];
    return [...ofNest, ...problems];
  }

  add({ extras, ...rest }: HandlerOffer, transportId: symbol): void {
    if (extras !== undefined && this.findIgnoredMethods === undefined) this.isOnUnknownNest = true;
    this.accept({ ...rest, extras: extras ?? {}, owner: this.owner }, transportId);
  }

  private accept(offer: OwnedOffer, transportId: symbol): void {
    const registration = this.registrationOf(offer, transportId);
    if (registration === undefined) {
      this.push(offer, offer.pattern, offer.extras);
      return;
    }
    const hasOptionsOfAnother = Object.keys(offer.extras).length > 0;
    if (!hasOptionsOfAnother && registration.declared.some(({ pattern }) => pattern === offer.pattern)) {
      this.take(offer, registration, ({ pattern }) => pattern === offer.pattern);
      return;
    }
    // An `@EventPattern` on top hides the decorators below it from Nest.
    this.push(offer, offer.pattern, offer.extras);
    this.take(offer, registration, () => true);
  }

  private take(offer: OwnedOffer, registration: Registration, isWanted: (pattern: DeclaredPattern) => boolean): void {
    for (const { pattern, options } of registration.open.filter(isWanted)) this.push(offer, pattern, { ...options });
    registration.open = registration.open.filter((declared) => !isWanted(declared));
  }

  private push({ callback, isEventHandler, extras, owner }: OwnedOffer, pattern: unknown, options: object): void {
    const declaredName = getDeclarations(extras)?.handlerName;
    const name = owner?.handlerName(extras) ?? declaredName;
    this.registered.push({ pattern, callback, isEventHandler, options: { ...options }, name, declaredName });
  }

  private registrationOf({ extras, owner }: OwnedOffer, transportId: symbol): Registration | undefined {
    const patterns = getDeclarations(extras)?.patterns;
    if (patterns === undefined) return undefined;
    const byOwner = this.registrations.get(extras) ?? new Map<unknown, Registration>();
    this.registrations.set(extras, byOwner);
    const known = byOwner.get(owner?.controller);
    if (known !== undefined) return known;
    const open = patterns.filter(({ transport }) => transport === undefined || transport === transportId);
    const made: Registration = { declared: patterns, open };
    byOwner.set(owner?.controller, made);
    return made;
  }
}

/** Finds the methods that a server with this transport id gets no events for. */
type FindIgnored = (transportId: unknown, hasHandlers: boolean) => readonly IgnoredMethod[];

/** The controller whose methods Nest registers. */
interface HandlerOwner {
  /** Identifies the controller, even if several classes have the same name. */
  readonly controller: object;
  /** `Class.method` of the method with these extras: the class of the controller, not the one with the decorator. */
  handlerName(extras: object): string | undefined;
}

/** Called on a server while Nest registers its handlers. */
export interface RegistrationListener {
  registering(owner: HandlerOwner | undefined): void;
  /** Passes a function that finds decorated methods that are not subscribed. */
  surveyed(findIgnoredMethods: FindIgnored): void;
  /** Passes a function that has Nest register the handlers once more. Earlier releases do not have it. */
  registeredBy?(register: () => unknown): void;
  /** Nest will destroy the providers before it closes the server. Earlier releases do not have it. */
  closesLate?(): void;
  /** Passes a function that finds what Nest's own NATS transport handles. Earlier releases do not have it. */
  besideNats?(findHandlers: () => readonly NatsHandler[]): void;
  /** The app calls `useGlobalPipes()` or the like, too late for the handlers. Earlier releases do not have it. */
  cameLate?(method: string): void;
}

/** The key under which a server has its {@link RegistrationListener}, in every copy of this package. */
export const listenerKey: unique symbol = Symbol.for('nestjs-stan.registrationWitness') as never;

const alreadyWatched = Symbol.for('nestjs-stan.registrationWatched');

/**
 * The part of Nest's classes that is used here (@nestjs/microservices 11.0 to 12.6, nest-microservice,
 * listeners-controller).
 */
interface NestInternals extends LateGlobalsApp {
  readonly serverInstance?: { [listenerKey]?: RegistrationListener; transportId?: unknown; close(): unknown };
  readonly container?: LateGlobalsApp['container'] & { getModules?: () => NestModules };
  readonly microservicesModule?: { readonly listenersController?: ListenersController };
  readonly registerListeners?: () => unknown;
}

interface ListenersController {
  readonly exceptionFiltersContext?: FiltersContext;
  contextCreator?: ContextCreator & RunCreator;
  registerPatternHandlers?: (wrapper: ControllerWrapper, server: NestServer, ...rest: unknown[]) => unknown;
}

interface NestServer {
  addHandler(pattern: unknown, callback: MessageHandler, ...rest: unknown[]): unknown;
}

interface ControllerWrapper {
  readonly instance?: object;
  readonly metatype?: { readonly name?: string };
}

/** The same server, but each handler is reported before a subclass can wrap it. */
function reportingServer(server: NestServer, calls: DirectCalls): NestServer {
  const addHandler: NestServer['addHandler'] = (pattern, callback, ...rest) => {
    calls.registered(callback);
    return server.addHandler(pattern, callback, ...rest);
  };
  return Object.create(server, { addHandler: { value: addHandler } }) as NestServer;
}

function ownerOf({ instance, metatype }: ControllerWrapper): HandlerOwner | undefined {
  const className = metatype?.name;
  if (instance === undefined || className === undefined) return undefined;
  let methods: ReadonlyMap<object, string> | undefined;
  return {
    controller: instance,
    handlerName: (extras) => {
      // Called for each method, but needs a search through all of them.
      methods ??= methodsByExtras(instance);
      const method = methods.get(extras);
      return method === undefined ? undefined : `${className}.${method}`;
    },
  };
}

/** Nest would throw a bare TypeError for them before it registers them. */
function refuseSymbols(instance: object, className: string): void {
  for (const [name, { patterns }] of decoratedMethods(instance)) {
    const symbol = patterns.find((pattern) => typeof pattern === 'symbol');
    if (symbol !== undefined) assertPattern(symbol, `${className}.${name}`);
  }
}

/** Each decorated method has its own extras object. */
function methodsByExtras(instance: object): Map<object, string> {
  const methods = new Map<object, string>();
  for (const [name, { extras }] of decoratedMethods(instance)) {
    if (typeof extras === 'object' && !methods.has(extras)) methods.set(extras, name);
  }
  return methods;
}

/** The decorated methods of an object, its own before inherited ones. */
function decoratedMethods(instance: object): (readonly [name: string, patterns: NestPatterns])[] {
  const found: (readonly [string, NestPatterns])[] = [];
  for (let prototype: unknown = Object.getPrototypeOf(instance); prototype !== null;) {
    for (const [name, { value }] of Object.entries(Object.getOwnPropertyDescriptors(prototype as object))) {
      const patterns = typeof value === 'function' ? getNestPatterns(value as object) : undefined;
      if (patterns !== undefined) found.push([name, patterns]);
    }
    prototype = Object.getPrototypeOf(prototype);
  }
  return found;
}

/** A handler as Nest has registered it. */
export interface RegisteredHandler {
  readonly pattern: unknown;
  readonly callback: MessageHandler;
  readonly isEventHandler: boolean;
  readonly options: Readonly<Record<PropertyKey, unknown>>;
  /** `Class.method` of the controller, if it is known. */
  readonly name: string | undefined;
  /** `Class.method` of the class with the decorator, if it is known. */
  readonly declaredName: string | undefined;
}

/** A call of `addHandler`. */
interface HandlerOffer {
  readonly pattern: unknown;
  readonly callback: MessageHandler;
  readonly isEventHandler: boolean;
  /** Nest always gives them; an app that calls `addHandler` by hand need not. */
  readonly extras: Readonly<Record<PropertyKey, unknown>> | undefined;
}

/** An offer, and the controller that the method belongs to, if Nest's registration could be watched. */
interface OwnedOffer extends HandlerOffer {
  readonly extras: Readonly<Record<PropertyKey, unknown>>;
  readonly owner: HandlerOwner | undefined;
}

/** The patterns of a method that are not registered yet. */
interface Registration {
  readonly declared: readonly DeclaredPattern[];
  open: readonly DeclaredPattern[];
}

const closedLate =
  'this version of @nestjs/core gives no way to close a server before its providers are destroyed: at a stop handlers may run ' +
  'without their database; close the server first, by its close()';

const unknownNest =
  'this app runs on another copy of @nestjs/microservices than nestjs-stan: a failure of a handler arrives as "Internal ' +
  'server error", so NonRetriableException and RetryLaterException have no effect; install nestjs-stan beside the Nest ' +
  'of this app, or one version of Nest for all';

/** The ids of the transports that an app has, by its container. */
const transportsOfApps = sharedBetweenCopies('transportsOfApps', () => new WeakMap<object, Set<unknown>>());

function transportsIn(container: object): Set<unknown> {
  const found = transportsOfApps.get(container) ?? new Set<unknown>();
  transportsOfApps.set(container, found);
  return found;
}

// An app may connect that transport before it makes a server of this package, which watches other copies of Nest, too.
patchRegistration();
