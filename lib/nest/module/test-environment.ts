import { AsyncLocalStorage } from 'node:async_hooks';

import type { Environment } from '../../core/environment/environment.js';

/** Where a test harness has a service connect to, whatever the service's options and the process say. */
export interface TestEnvironment {
  readonly variables: Environment;
  /** Options of the test, over those of the service. */
  readonly options: object;
  /** Whether a service stays with its option `driver`; otherwise it is left out, as its address is. */
  readonly keepsDriver: boolean;
  /** Called with the control channel of a service before its server is made: a start waits for a channel that is empty. */
  readonly onControl?: (subject: string) => Promise<void>;
  /** Called with the `ServerStan` of a service. */
  readonly onServer?: (server: object) => void;
  /** Called with the `StanOutbox` of a service. */
  readonly onOutbox?: (outbox: object) => void;
}

/** Registered, since each entry point of the package may be loaded as an ES module and as CommonJS. */
const key = Symbol.for('nestjs-stan.testEnvironment');
const shared = globalThis as { [key]?: AsyncLocalStorage<TestEnvironment> | undefined };

/** Set while a test harness makes its app. */
export const testEnvironment: AsyncLocalStorage<TestEnvironment> = (shared[key] ??= new AsyncLocalStorage());
