/* The entry point nestjs-stan/testing: an app and a broker for one test. */
export { createStanContext } from './create-stan-context.js';
export type { StanContextOptions } from './create-stan-context.js';
export { FactMissingError } from './fact-log.js';
export { StanTestHarness } from './stan-test-harness.js';
export { harnessDefaults } from './harness-options.js';
export type {
  CompiledTestingModule,
  HarnessApp,
  HarnessAppOptions,
  HarnessConnection,
  HarnessModule,
  StanTestHarnessOptions,
  TestingModuleSource,
  WaitForFactOptions,
} from './harness-options.js';
export { factKinds } from './harness-fact.js';
export type { FactKind, FactPredicate, HarnessFact } from './harness-fact.js';
export { MemoryEventStore } from './memory-event-store.js';
export type { MemoryEventStoreOptions, MemoryTransaction } from './memory-event-store.js';
export { eventStoreContract } from './event-store-contract.js';
export { inboxContract } from './inbox-contract.js';
export type { EventStoreCase } from './inbox-contract.js';
export { outboxContract } from './outbox-contract.js';
