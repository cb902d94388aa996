import type { MessageHandler } from '@nestjs/microservices';

import { noteWhitelisted } from '../diagnostics/emptied-classes.js';
import { shorterCall } from '../internals/calls/shorter-call.js';
import type { ContextCreator, Creator, DirectCall, NotedParts } from '../internals/calls/shorter-call.js';

/** A shorter way to the method of a handler, if there is one. */
export function getDirectCall(handler: MessageHandler): DirectCall | undefined {
  // If another handler is linked to it, Nest has to call both.
  return handler.next === undefined ? (handler as { [directCallKey]?: DirectCall })[directCallKey] : undefined;
}

/**
 * Watches how Nest assembles the call of each handler, and attaches a shorter equivalent to the function that Nest
 * registers. Nest's own call takes about ten promises, even for a method without guards, pipes and interceptors.
 */
export class DirectCalls {
  private parts: NotedParts & { proxy?: unknown } = {};
  private latest: DirectCall | undefined;

  /** Nest uses this creator while it registers the handlers. */
  watched(creator: ContextCreator): ContextCreator {
    // One for all handlers, since Nest's calls keep it in memory.
    const noting = this.noting(creator);
    const create: ContextCreator['create'] = (...values) => {
      this.parts = {};
      const call = Reflect.apply(creator.create, noting, values);
      // If another library has wrapped Nest's call, the shorter one would bypass it.
      this.latest = call === this.parts.proxy ? shorterCall(creator, this.parts, call) : undefined;
      return call;
    };
    return Object.create(creator, { create: { value: create } }) as ContextCreator;
  }

  /** Attaches the latest call to the function that Nest registers, and what is known of its pipes. */
  registered(handler: unknown): void {
    const { latest, parts } = this;
    this.latest = undefined;
    this.parts = {};
    if (typeof handler !== 'function') return;
    noteWhitelisted(handler, parts);
    if (latest !== undefined) Object.defineProperty(handler, directCallKey, { value: latest });
  }

  /** The same creator, which also records the parts of the call. */
  private noting(creator: ContextCreator): ContextCreator {
    const { interceptorsContextCreator, rpcProxy } = creator;
    const noted: Partial<Record<keyof ContextCreator, unknown>> = {
      getMetadata: (...values: unknown[]) => {
        const metadata = creator.getMetadata?.(...values);
        this.parts.argsLength = metadata?.argsLength;
        return metadata;
      },
      createPipesFn: (pipes: unknown, params: unknown) => {
        const applyPipes = creator.createPipesFn?.(pipes, params);
        Object.assign(this.parts, { pipes, params, applyPipes });
        return applyPipes;
      },
      createGuardsFn: (guards: unknown, instance: unknown, callback: unknown, ...rest: unknown[]) => {
        const passGuards = creator.createGuardsFn?.(guards, instance, callback, ...rest);
        Object.assign(this.parts, { passGuards, instance, callback });
        return passGuards;
      },
      interceptorsContextCreator: withCreate(interceptorsContextCreator, (...values) => {
        this.parts.interceptors = interceptorsContextCreator?.create?.(...values);
        return this.parts.interceptors;
      }),
      rpcProxy: withCreate(rpcProxy, (call, ...handling) => {
        this.parts.handling = handling;
        this.parts.proxy = rpcProxy?.create?.(call, ...handling);
        return this.parts.proxy;
      }),
    };
    const properties = Object.entries(noted).map(([name, value]) => [name, { value }] as const);
    return Object.create(creator, Object.fromEntries(properties)) as ContextCreator;
  }
}

/**
 * The key on the function that Nest registers. If a subclass wraps that function, it gets no shorter call. Shared
 * between copies of this package.
 */
const directCallKey = Symbol.for('nestjs-stan.directCall/2');

function withCreate(creator: Creator | undefined, create: Creator['create']): Creator | undefined {
  return creator === undefined ? undefined : (Object.create(creator, { create: { value: create } }) as Creator);
}
