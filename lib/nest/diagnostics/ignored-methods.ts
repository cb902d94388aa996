import { Transport } from '@nestjs/microservices';
import { getDeclarations, getNestPatterns } from '../metadata/handler-metadata.js';
import type { NestPatterns } from '../metadata/handler-metadata.js';
import { getDecoratedMethods } from '../metadata/replaced-methods.js';
import type { NestModule, NestModules } from '../patches/registration.js';

/**
 * Finds the methods of an app that are decorated like handlers for this server, but that Nest ignores.
 * @param registered - the modules that existed when Nest registered the handlers; it ignores later ones
 */
export function findIgnoredMethods(
  modules: NestModules,
  registered: ReadonlySet<NestModule>,
  transportId: unknown,
): readonly IgnoredMethod[] {
  const controllers = listPrototypes(registered, 'controllers');
  const providers = listPrototypes(registered, 'providers').filter((prototype) => !controllers.includes(prototype));
  const late = listPrototypes(
    [...modules.values()].filter((module) => !registered.has(module)),
    'controllers',
  );
  return [
    ...late.flatMap((prototype) => findEventHandlers(prototype, transportId, () => loadedLazily)),
    ...controllers.flatMap((prototype) => [
      ...findIgnoredInController(prototype, transportId),
      ...findUnreachable(prototype, transportId),
    ]),
    ...providers.flatMap((prototype) => findEventHandlers(prototype, transportId, describeProviderHandler)),
  ];
}

/**
 * Finds handlers that name one of Nest's own transports which the app does not run. If this server has no handlers, it
 * has probably replaced that transport.
 * @param running - the ids of the app's transports
 */
export function findOtherTransportHandlers(
  modules: NestModules,
  transportId: unknown,
  running: ReadonlySet<unknown>,
): readonly IgnoredMethod[] {
  return listDecoratedHandlers(modules).flatMap((handler) => {
    const { name, transport } = handler;
    if (typeof transport !== 'number' || running.has(transport) || declaresFor(handler, transportId)) return [];
    const id = `Transport.${Transport[transport] ?? transport}`;
    const remedy = `if this server replaces that transport, call setTransportId(${id}) on it`;
    return [{ name, reason: `it is for ${id} only`, remedy }];
  });
}

/** The decorated methods of an app's controllers, for any transport. */
export function listDecoratedHandlers(modules: NestModules): DecoratedHandler[] {
  return listPrototypes([...modules.values()], 'controllers').flatMap((prototype) =>
    listMethods(prototype).flatMap(({ key, method }) => {
      const patterns = getNestPatterns(method);
      return patterns === undefined ? [] : [{ ...patterns, name: `${getClassName(prototype)}.${key}` }];
    }),
  );
}

export interface DecoratedHandler extends NestPatterns {
  /** `Class.method` */
  readonly name: string;
}

/** The handlers that Nest's own NATS transport would register. */
export function findNatsHandlers(modules: NestModules): NatsHandler[] {
  return listDecoratedHandlers(modules)
    .filter((handler) => isFor(handler, Transport.NATS))
    .map((handler) => ({ ...handler, isShared: handler.transport === undefined }));
}

export interface NatsHandler extends DecoratedHandler {
  /** It names no transport, so every server of the app registers it. */
  readonly isShared: boolean;
}

/** A method that is decorated like a handler, but not subscribed. */
export interface IgnoredMethod {
  /** `Class.method` */
  readonly name: string;
  readonly reason: string;
  readonly remedy: string;
}

type Explanation = Omit<IgnoredMethod, 'name'>;

const loadedLazily: Explanation = {
  reason: 'its module was loaded lazily, after Nest had registered the handlers',
  remedy: 'import the module in the app',
};

const describeProviderHandler = (patterns: string): Explanation => ({
  reason: `it is marked to handle ${patterns}, but its class is a provider; Nest takes handlers from controllers only`,
  remedy: 'move it to a controller',
});

function listPrototypes(modules: Iterable<NestModule>, kind: 'controllers' | 'providers'): object[] {
  const found = new Set<object>();
  for (const module of modules) {
    for (const { instance } of module[kind].values()) {
      if (typeof instance !== 'object' || instance === null) continue;
      const prototype: unknown = Object.getPrototypeOf(instance);
      if (typeof prototype === 'object' && prototype !== null && prototype !== Object.prototype) found.add(prototype);
    }
  }
  return [...found];
}

function findIgnoredInController(prototype: object, transportId: unknown): IgnoredMethod[] {
  return listMethods(prototype).flatMap(({ key, method, overridden }) => {
    const name = `${getClassName(prototype)}.${key}`;
    const own = getNestPatterns(method);
    if (own !== undefined) {
      if (isFor(own, transportId) || !declaresFor(own, transportId)) return [];
      const reason = 'the @EventPattern above its @StanEventPattern is for another transport';
      return [{ name, reason, remedy: 'give it a method of its own' }];
    }
    const base = overridden.map(getNestPatterns).find((patterns) => patterns !== undefined);
    if (base !== undefined) {
      if (!isFor(base, transportId)) return [];
      const reason = `it overrides a method that handles ${formatPatterns(base)} and has no decorator itself`;
      return [{ name, reason, remedy: 'repeat the decorator' }];
    }
    if (!hasLostItsDecorator(prototype, key, method)) return [];
    const remedy =
      'add @StanEventPattern; or, if it has @EventPattern, put that above the decorator that replaces the method';
    return [{ name, reason: 'it looks like a handler, but has no pattern and no route', remedy }];
  });
}

/**
 * Nest's method decorators store their metadata on the function, so it is lost when the function is replaced. Parameter
 * metadata is stored on the class, and survives.
 */
function hasLostItsDecorator(prototype: object, key: string, method: object): boolean {
  if (Reflect.hasMetadata('path', method)) return false;
  const parameters: unknown = Reflect.getMetadata('__routeArguments__', prototype.constructor, key);
  if (typeof parameters !== 'object' || parameters === null) return false;
  return Object.keys(parameters).some((name) => payloadOrContext.test(name));
}

/** Matches Nest's key for `@Payload()` and `@Ctx()`: the RpcParamtype, then the parameter index. */
const payloadOrContext = /^[36]:\d+$/;

/** Decorated members that Nest does not scan. */
function findUnreachable(prototype: object, transportId: unknown): IgnoredMethod[] {
  const found: IgnoredMethod[] = [];
  const report = (key: PropertyKey, method: unknown, reason: string, remedy: string): void => {
    const patterns = typeof method === 'function' ? getNestPatterns(method) : undefined;
    if (patterns !== undefined && isFor(patterns, transportId))
      found.push({ name: `${getClassName(prototype)}.${String(key)}`, reason, remedy });
  };
  for (const current of getPrototypeChain(prototype)) {
    for (const key of Object.getOwnPropertySymbols(current))
      report(key, getOwnValue(current, key), 'Nest ignores a method whose name is a symbol', 'give it a string name');
    for (const [key, method] of getDecoratedMethods(current)) {
      const isAccessor = Object.getOwnPropertyDescriptor(current, key)?.get !== undefined;
      if (isAccessor)
        report(
          key,
          method,
          'a decorator has made it an accessor, which Nest ignores',
          'remove that decorator: Nest binds handlers itself',
        );
    }
    for (const key of Object.getOwnPropertyNames(current.constructor))
      report(
        key,
        getOwnValue(current.constructor, key),
        'it is static; Nest registers only instance methods',
        'remove "static"',
      );
  }
  return found;
}

function getOwnValue(target: object, key: PropertyKey): unknown {
  return Object.getOwnPropertyDescriptor(target, key)?.value;
}

function findEventHandlers(
  prototype: object,
  transportId: unknown,
  explain: (patterns: string) => Explanation,
): IgnoredMethod[] {
  return listMethods(prototype).flatMap(({ key, method }) => {
    const patterns = getNestPatterns(method);
    if (patterns === undefined || patterns.isMessageHandler || !isFor(patterns, transportId)) return [];
    const name = `${getClassName(prototype)}.${key}`;
    return [{ name, ...explain(formatPatterns(patterns)) }];
  });
}

interface Method {
  readonly key: string;
  readonly method: object;
  /** Methods of the same name in base classes. */
  readonly overridden: readonly object[];
}

function listMethods(prototype: object): Method[] {
  const byKey = new Map<string, object[]>();
  for (const current of getPrototypeChain(prototype)) {
    for (const [key, { value }] of Object.entries(Object.getOwnPropertyDescriptors(current))) {
      if (typeof value !== 'function' || key === 'constructor') continue;
      byKey.getOrInsert(key, []).push(value as object);
    }
  }
  return [...byKey].map(([key, [method, ...overridden]]) => ({ key, method: method as object, overridden }));
}

function getPrototypeChain(prototype: object): object[] {
  const chain: object[] = [];
  for (let current: object | null = prototype; current !== null && current !== Object.prototype;) {
    chain.push(current);
    current = Object.getPrototypeOf(current) as object | null;
  }
  return chain;
}

/** A pattern without a transport applies to every server. */
function isFor({ transport }: NestPatterns, transportId: unknown): boolean {
  return transport === undefined || transport === transportId;
}

function declaresFor({ extras }: NestPatterns, transportId: unknown): boolean {
  return getDeclarations(extras)?.patterns.some(({ transport }) => transport === transportId) ?? false;
}

function formatPatterns({ patterns }: NestPatterns): string {
  return patterns.map((pattern) => (typeof pattern === 'string' ? `"${pattern}"` : 'a pattern')).join(' and ');
}

function getClassName(prototype: object): string {
  return prototype.constructor.name;
}
