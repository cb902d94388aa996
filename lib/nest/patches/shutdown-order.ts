import { sharedBetweenCopies } from './shared-between-copies.js';

/**
 * Closes a server before the providers of its app are destroyed: a signal, and `close()` of a hybrid app, otherwise close it
 * after them, so that handlers start without their database. Nest closes it once more later, which has no effect.
 * @param nest - the app that the server belongs to; a hybrid app and its microservices share their container
 * @returns false if this Nest has no such moment, so that the server closes after the providers
 */
export function closeBeforeProviders(nest: NestApp, server: Closable): boolean {
  const { container } = nest;
  if (container === undefined || !watchDestroyHook(nest)) return false;
  const known = servers.get(container) ?? new Set<Closable>();
  servers.set(container, known.add(server));
  return true;
}

/** The servers of each app, by its container. */
const servers = sharedBetweenCopies('servers', () => new WeakMap<object, Set<Closable>>());
/** The methods that close servers first. */
const closingFirst = sharedBetweenCopies('closingFirst', () => new WeakSet<object>());

interface Closable {
  close(): unknown;
}

/** The part of Nest's class that is used here (@nestjs/core 11.0 to 12.7, nest-application-context). */
interface NestApp {
  readonly container?: object;
}

/**
 * Wraps the method by which all apps of a copy of Nest destroy their providers. Nest declares it as protected. Its
 * `prepareClose()` comes earlier, but Nest 11 lacks it; and Nest destroys module after module, so a provider of our own might
 * come too late.
 */
function watchDestroyHook(nest: NestApp): boolean {
  const owner = ownerOf(nest, 'callDestroyHook');
  if (owner === undefined) return false;
  const original: unknown = Reflect.get(owner, 'callDestroyHook');
  if (typeof original !== 'function') return false;
  if (closingFirst.has(original)) return true;
  const replacement = async function (this: NestApp, ...values: unknown[]): Promise<unknown> {
    const own = this.container === undefined ? undefined : servers.get(this.container);
    await Promise.allSettled([...(own ?? [])].map(async (server) => server.close()));
    return Reflect.apply(original, this, values) as unknown;
  };
  closingFirst.add(replacement);
  Object.defineProperty(owner, 'callDestroyHook', { value: replacement, configurable: true, writable: true });
  return true;
}

function ownerOf(instance: object, method: string): object | undefined {
  for (let owner: unknown = instance; typeof owner === 'object' && owner !== null; owner = Object.getPrototypeOf(owner))
    if (Object.hasOwn(owner, method)) return owner;
  return undefined;
}
