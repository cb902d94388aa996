import { patchMethod } from './patch-method.js';

/**
 * Calls a server at two points of its app's shutdown. Without this, a signal or `close()` of a hybrid app destroys the
 * providers while handlers still start, and `close()` of a standalone microservice ends the session before a lifecycle
 * hook can ack. Nest destroys module after module, so a provider of ours could run too late.
 * @param nest - the server's microservice; a hybrid app and its microservices share one container
 * @returns false if this version of Nest lacks the methods
 */
export function patchShutdownOrder(nest: NestApp, hooks: ShutdownHooks): boolean {
  const { container } = nest;
  const prototype = findOwner(nest, 'callDestroyHook');
  const isPatched =
    container !== undefined &&
    patchMethod(prototype, 'callBeforeShutdownHook', closeAfter) &&
    patchMethod(prototype, 'callDestroyHook', drainBefore);
  if (!isPatched) return false;
  hooksByContainer.set(container, new Set(hooksByContainer.get(container)).add(hooks));
  return patchMethod<Step>(
    nest,
    'close',
    (original) =>
      async function (...args) {
        // A hybrid app sets this before it closes its microservices; otherwise the lifecycle hooks are still to run.
        if (this.isTerminated !== false) return original.apply(this, args);
        hooks.deferNextClose();
        return closeOnFailure(this, original.apply(this, args));
      },
  );
}

/** What a server does while its app shuts down. */
export interface ShutdownHooks {
  /** Called before the first `onModuleDestroy()`. */
  beforeLifecycleHooks(): Promise<void>;
  /** Called after the last `beforeApplicationShutdown()`, or after a hook has thrown and Nest has aborted the shutdown. */
  afterLifecycleHooks(): Promise<void>;
  /** Nest is about to call the server's `close()` ahead of the lifecycle hooks. That call must only drain. */
  deferNextClose(): void;
}

/** The part of NestApplicationContext and NestMicroservice that is used here. */
interface NestApp {
  readonly container?: object;
  readonly isTerminated?: boolean;
}

type Step = (this: NestApp, ...args: unknown[]) => Promise<unknown>;

const hooksByContainer = new WeakMap<object, ReadonlySet<ShutdownHooks>>();

function drainBefore(original: Step): Step {
  return async function (...args) {
    await notify(this, 'beforeLifecycleHooks');
    return closeOnFailure(this, original.apply(this, args));
  };
}

function closeAfter(original: Step): Step {
  return async function (...args) {
    try {
      return await original.apply(this, args);
    } finally {
      await notify(this, 'afterLifecycleHooks');
    }
  };
}

async function closeOnFailure(app: NestApp, step: Promise<unknown>): Promise<unknown> {
  try {
    return await step;
  } catch (error) {
    await notify(app, 'afterLifecycleHooks');
    throw error;
  }
}

async function notify({ container }: NestApp, point: 'beforeLifecycleHooks' | 'afterLifecycleHooks'): Promise<void> {
  const servers = container === undefined ? undefined : hooksByContainer.get(container);
  await Promise.allSettled([...(servers ?? [])].map(async (hooks) => hooks[point]()));
}

/** The object in the prototype chain that defines a method. */
function findOwner(instance: object, method: string): object | undefined {
  for (let owner: unknown = instance; typeof owner === 'object' && owner !== null; owner = Object.getPrototypeOf(owner))
    if (Object.hasOwn(owner, method)) return owner;
  return undefined;
}
