import { AsyncLocalStorage, createHook, executionAsyncResource } from 'node:async_hooks';
import { join } from 'node:path';

/**
 * Follows async calls, so that a loop that restarts its timer is still attributed to the test that started it. It is global
 * because `vi.resetModules()` makes later files load this module again.
 */
const originsKey = Symbol.for('nestjs-stan.tests.leakOrigins');
const shared = globalThis as { [originsKey]?: AsyncLocalStorage<Origin> | undefined };
const origins = (shared[originsKey] ??= new AsyncLocalStorage());

const projectFolder = join(import.meta.dirname, '..', '..');
/** Resources count only if the library or a NATS client has created them. */
const ownFolders = ['./lib/', 'node_modules/nats/', 'node_modules/node-nats-streaming/', 'node_modules/@nats-io/'];

const kinds: Readonly<Record<string, string>> = { Timeout: 'timer', TCPWRAP: 'connection' };

/** Finds the timers and connections that the library has opened during one test file and has not closed. */
export class LeakTracker {
  /** Weak, because some tests check that memory is freed. Node keeps open resources alive. */
  private resources: WeakRef<object>[] = [];
  private readonly details = new WeakMap<object, Details>();
  private pruneAt = 1_000;
  private readonly hook = createHook({
    init: (_id, type, _triggerId, resource) => {
      if (type !== 'PROMISE' && type in kinds) this.add(type, resource);
    },
  });

  start(): void {
    this.hook.enable();
  }

  stop(): void {
    this.hook.disable();
  }

  /** Attributes everything that `work` starts to `name`. */
  run<T>(name: string, work: () => T): T {
    return origins.run({ tracker: this, name }, work);
  }

  /** Describes each open resource, with its test and the stack that created it. */
  findLeaks(): string[] {
    this.prune();
    return this.resources.flatMap((reference) => {
      const resource = reference.deref();
      const details = resource && this.details.get(resource);
      // The timer of `AbortSignal.timeout()` cannot be cancelled, and does not keep the process alive.
      if (details === undefined || details.created.stack?.includes('node:internal/abort_controller')) return [];
      const frames = getFrames(details.created);
      // A handler of a test is called by the library too, so the innermost frame decides for a timer.
      const deciding = details.type === 'Timeout' ? frames.slice(0, 1) : frames;
      if (!deciding.some(isOwnFrame)) return [];
      const delay = details.type === 'Timeout' ? ` of ${Math.round((resource as Timer)._idleTimeout)} ms` : '';
      const first =
        details.first === details.created ? [] : ['  after a first timer from', ...getFrames(details.first)];
      const title = `a ${kinds[details.type]}${delay}, started by ${details.origin}`;
      return [[title, ...frames.slice(0, 8), ...first.slice(0, 9)].join('\n')];
    });
  }

  private add(type: string, resource: object): void {
    const origin = origins.getStore();
    // An earlier file has failed for this leak already.
    if (origin !== undefined && origin.tracker !== this) return;
    if (this.resources.length >= this.pruneAt) this.prune();
    const { stackTraceLimit } = Error;
    Error.stackTraceLimit = 24;
    const created = new Error();
    Error.stackTraceLimit = stackTraceLimit;
    const parent = this.details.get(executionAsyncResource());
    const first = parent?.type === 'Timeout' ? parent.first : created;
    this.details.set(resource, { type, origin: origin?.name ?? 'code outside of any test', created, first });
    this.resources.push(new WeakRef(resource));
  }

  private prune(): void {
    this.resources = this.resources.filter((reference) => {
      const resource = reference.deref();
      return resource !== undefined && isOpen(resource);
    });
    this.pruneAt = Math.max(1_000, this.resources.length * 2);
  }
}

interface Origin {
  readonly tracker: LeakTracker;
  readonly name: string;
}

interface Details {
  readonly type: string;
  readonly origin: string;
  readonly created: Error;
  /** Where a chain of timers began. The stack of a restarted timer does not show who owns it. */
  readonly first: Error;
}

/** Node has no public way to ask whether a timer or a handle is open. leak-tracker.spec.ts checks these fields. */
interface Timer {
  readonly _destroyed: boolean;
  readonly _idleTimeout: number;
}

function isOpen(resource: object): boolean {
  if ('_destroyed' in resource) return !(resource as Timer)._destroyed;
  const ownerKey = Object.getOwnPropertySymbols(resource).find(({ description }) => description === 'owner_symbol');
  const owner = ownerKey && (Reflect.get(resource, ownerKey) as { readonly _handle?: unknown } | undefined);
  return owner?._handle === resource;
}

function getFrames({ stack = '' }: Error): string[] {
  return stack
    .replaceAll('\\', '/')
    .replaceAll(`${projectFolder.replaceAll('\\', '/')}/`, './')
    .split('\n')
    .filter((line) => /^\s+at /.test(line) && !/node:|leak-tracker\.ts|\/@?vitest\//.test(line));
}

function isOwnFrame(frame: string): boolean {
  return ownFolders.some((folder) => frame.includes(folder));
}
