import { NestApplicationContext } from '@nestjs/core';

import { patchMethod } from './patch-method.js';

/**
 * Wraps the step in which Nest calls every `onApplicationBootstrap()` of one app, since no hook runs after that step has
 * failed.
 * @param modules - the app's ModulesContainer
 */
export function wrapBootstrapHooks(modules: object, wrapper: Wrapper): void {
  wrappersByApp.set(modules, wrapper);
  patchMethod<(this: NestApp) => Promise<void>>(
    NestApplicationContext.prototype,
    'callBootstrapHook',
    (original) =>
      function () {
        const wrap = wrappersByApp.get(this.container?.getModules?.() ?? this);
        return wrap === undefined ? original.call(this) : wrap(() => original.call(this));
      },
  );
}

type Wrapper = (callHooks: () => Promise<void>) => Promise<void>;

/** The part of NestApplicationContext that is used here. */
interface NestApp {
  readonly container?: { getModules?: () => object };
}

const wrappersByApp = new WeakMap<object, Wrapper>();
