import { AsyncLocalStorage } from 'node:async_hooks';

import type { Environment } from '../../core/environment/environment.js';
import type { DatabaseTime } from '../../core/outbox/database-clock.js';

/** Points a service at a test harness's broker, whatever its options and the environment say. */
export interface TestEnvironment {
  readonly variables: Environment;
  /** Options of the test, which override those of the service. */
  readonly options: object;
  /** Whether the service keeps its option `driver`; otherwise that is dropped, like its address. */
  readonly keepsDriver: boolean;
  /**
   * Called with the control subject of a service before its server is created, since an empty channel delays the start.
   */
  readonly onControl?: (subject: string) => Promise<void>;
  /** Called if a service that has chosen another driver is put on STAN. */
  readonly onDriverReplaced?: () => void;
  /** Called with the `ServerStan` of a service. */
  readonly onServer?: (server: object) => void;
  /** Returns the name under which a service keeps its outbox in this store. */
  readonly nameOutbox?: (service: string, store: object) => string;
  /** Replaces the clock of the database, by which outbox events become due. */
  readonly databaseClock?: DatabaseTime;
  /** Called with the `StanOutbox` of a service. */
  readonly onOutbox?: (outbox: object) => void;
  /** Called with each client and app, which the harness closes if the start fails. */
  readonly onClosable?: (closable: { close(): Promise<unknown> }) => void;
}

/** A registered symbol, since the package may be loaded both as an ES module and as CommonJS. */
const key = Symbol.for('nestjs-stan.testEnvironment');
const shared = globalThis as { [key]?: AsyncLocalStorage<TestEnvironment> | undefined };

/** Set while a test harness creates its app. */
export const testEnvironment: AsyncLocalStorage<TestEnvironment> = (shared[key] ??= new AsyncLocalStorage());
