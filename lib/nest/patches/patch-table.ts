/**
 * Every change that this package makes to an object that belongs to Nest. `scripts/test-versions.mjs` tests them on the
 * oldest and newest supported versions.
 */
export const nestPatches = {
  registration: {
    target: 'NestMicroservice.prototype.registerListeners',
    scope: 'process',
    appliedAt: 'new ServerStan()',
    why: 'a transport receives bare functions, and no reference to its app',
    ifMissing: 'none of the patches that are applied at registration is applied',
  },
  baseExceptionFilter: {
    target: 'BaseRpcExceptionFilter.prototype.catch',
    scope: 'process',
    appliedAt: 'new ServerStan()',
    why: 'Nest replaces every unknown error with "Internal server error" before a transport sees it',
    ifMissing: 'the constructor throws STAN_INCOMPATIBLE_DEPENDENCY',
  },
  /** On Nest 10, `StanModule` applies it too. */
  transportStarts: {
    target: 'NestMicroservice.prototype.listen and close',
    scope: 'process',
    appliedAt: 'new ServerStan()',
    why: 'Nest does not record whether a microservice has been started',
    ifMissing: 'startService() starts a running transport again, and handlers may be logged as not subscribed',
  },
  bootstrapHooks: {
    target: 'NestApplicationContext.prototype.callBootstrapHook, on Nest 10',
    scope: 'process',
    appliedAt: 'StanModule',
    why: 'Nest calls no hook after an onApplicationBootstrap() has failed',
    ifMissing: 'an unused client keeps the process alive after such a failure',
  },
  shutdownOrder: {
    target: 'NestApplicationContext.prototype.callDestroyHook and callBeforeShutdownHook; close() of the microservice',
    scope: 'process',
    appliedAt: 'registration',
    why: 'no lifecycle hook runs before every onModuleDestroy(), and a transport has one close() for two steps',
    ifMissing:
      'handlers may run after their providers are destroyed; call close() on the server before closing the app',
  },
  controllers: {
    target: 'ListenersController.registerPatternHandlers',
    scope: 'app',
    appliedAt: 'registration',
    why: 'addHandler() does not say which controller a handler belongs to',
    ifMissing: 'handlers are named after the class with the decorator, and methods replaced by a decorator are ignored',
  },
  exceptionFilters: {
    target: 'ExceptionFiltersContext.create',
    scope: 'app',
    appliedAt: 'registration',
    why: "a transport sees only a filter's result, and cannot tell a returned error from a handler's return value",
    ifMissing:
      'an event is acked if a filter returns a value or its error, and a final failure that a filter converts is retried',
  },
  methodTracking: {
    target: 'InterceptorsConsumer.intercept; ApplicationConfig.getGlobalPreRequestHooks, if Nest has it',
    scope: 'app',
    appliedAt: 'registration',
    why: "an interceptor can skip the method, complete while it is still running, or hide the method's error",
    ifMissing:
      'an event may be retried, or its transaction committed, while its method is still running or after it has failed',
  },
  serializerInterceptor: {
    target: 'ClassSerializerInterceptor.prototype.intercept',
    scope: 'process',
    appliedAt: 'first event',
    why: "it serializes an event handler's result, which nobody reads, and may throw after the work is done",
    ifMissing: 'a result that cannot be serialized fails its event',
  },
  /** Also wraps `exceptionFactory` of each ValidationPipe that a handler uses, and may hide a contract's class from it. */
  pipeErrors: {
    target: 'PipesConsumer.apply',
    scope: 'app',
    appliedAt: 'registration',
    why: 'an error does not say whether a pipe or the method threw it',
    ifMissing:
      'an invalid event may be retried before it becomes a dead letter, and a ValidationPipe may convert a payload twice',
  },
  parameters: {
    target: 'RpcContextCreator.create',
    scope: 'app',
    appliedAt: 'registration',
    why: 'Nest does not say which parameters a handler has, or which pipes apply to them',
    ifMissing: "the start does not check a handler's pipes, such as a whitelist that removes everything",
  },
  lateGlobals: {
    target:
      'ApplicationConfig.useGlobalPipes, useGlobalGuards, useGlobalInterceptors, useGlobalFilters and registerPreRequestHook',
    scope: 'app',
    appliedAt: 'registration',
    why: 'a hybrid app silently ignores them for handlers that are already registered',
    ifMissing: 'a call that comes too late does not throw, and events are handled without what it sets',
  },
  httpListen: {
    target: 'listen() of the HTTP adapter, on Nest 10',
    scope: 'app',
    appliedAt: 'app.init()',
    why: 'Nest 10 does not report that an app has begun to listen',
    ifMissing: 'there is no warning if an app serves HTTP without starting its handlers',
  },
} as const satisfies Record<string, NestPatch>;

export type PatchName = keyof typeof nestPatches;

interface NestPatch {
  readonly target: string;
  /** `app`: only objects of an app that has a `ServerStan`. */
  readonly scope: 'process' | 'app';
  readonly appliedAt: 'StanModule' | 'new ServerStan()' | 'registration' | 'app.init()' | 'first event';
  /** Why no public API does the job. */
  readonly why: string;
  /** What happens if a version of Nest does not have the target. */
  readonly ifMissing: string;
}
