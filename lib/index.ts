/* The entry point of nestjs-stan: explicit named exports, nothing else. */

// Must be loaded before an app's controllers, even if they import nothing but types and decorators from here.
import './nest/patches/pattern-tracking.js';

// The transport that receives events
export { ServerStan } from './nest/server-stan.js';
export { StanBatch, type StanBatchWrite } from './nest/stan-batch.js';
export type { StanBatchOptions } from './core/options/batch.js';
export { StanContext, StanTransaction } from './nest/stan-context.js';
export { StanRequestContext } from './nest/requests/stan-request-context.js';
export { StanEventPattern, STAN_TRANSPORT } from './nest/stan-event-pattern.js';
export { StanParked } from './nest/stan-parked.js';
export type { StanParkedQuery } from './nest/stan-parked.js';
export { NonRetriableException, RetryLaterException } from './nest/handlers/exceptions.js';
export type { RetryLaterOptions } from './nest/handlers/exceptions.js';
export { StanHealthIndicator } from './nest/health/stan-health.indicator.js';
export type { StanHealthOptions, StanHealthResult, StanHealthSource } from './nest/health/stan-health.indicator.js';
export type {
  HealthLag,
  HealthLagOptions,
  HealthLagSource,
  HealthSubscription,
  LagHealth,
} from './nest/health/lag-health.js';
export type { HandlerLoad, SubscriptionState } from './nest/subscriptions/handler-subscription.js';
export type { SubscriptionInfo } from './nest/subscriptions/subscriptions.js';
export type { PauseOptions } from './nest/subscriptions/pauses.js';
export type { StanPause } from './core/instances/pauses.js';

// StanModule.forRoot()
export { startService } from './nest/start-service.js';
export type { StartServiceOptions } from './nest/start-service.js';
export type { StanServiceOptions } from './nest/module/service-options.js';
export type { StanServiceAsyncOptions } from './nest/stan.module.js';

// The client that publishes
export { ClientStan } from './nest/client-stan.js';
export { StanRecord, StanRecordBuilder } from './core/publishing/outgoing-event.js';
export type { StanSendOptions } from './nest/requests/send-request.js';
export type { PublishErrorEvent, StanClientEvents } from './nest/listeners/client-events.js';
export { InjectStanClient, StanModule, getStanClientToken } from './nest/stan.module.js';
export type {
  StanModuleAsyncOptions,
  StanModuleExtras,
  StanModuleOptions,
  StanOptionsFactory,
} from './nest/stan.module.js';
export { outboxEnvelope } from './core/payload/codec.js';
export {
  firstVersion,
  payload,
  TypeOnlyPayload,
  VersionedPayload,
  type InputOf,
  type OutputOf,
  type PayloadClass,
  type PayloadSchema,
  type StandardIssue,
  type StandardResult,
  type StandardSchema,
} from './core/payload/schemas.js';
export type { StanEmitOptions, StanHeaders } from './core/payload/headers.js';
export type { ContractOptions } from './core/payload/contract-rules.js';

// Schedules
export { StanCron, type StanCronOptions } from './nest/stan-cron.js';
export type { StanCronEvent } from './core/cron/cron-event.js';
export type { StanScheduleOverride } from './core/options/cron.js';
export type { CronInfo, HandlerTiming } from './core/reports/handler-timing.js';

// Contracts
export { declareEvents, DeclaredEvents, defineEvents, EventContract } from './nest/event-contract.js';
export type {
  EmittedBy,
  ContractHandlerOptions,
  EventHandlerDecorator,
  PayloadFitting,
  PayloadHandler,
  SubjectPattern,
  EventMapOf,
  HandledBy,
  PayloadOf,
  SubjectOf,
} from './nest/event-contract.js';
export { defineRequests, RequestContract } from './nest/request-contract.js';
export type {
  ReplyOf,
  RequestHandlerDecorator,
  RequestHandlerOptions,
  SendArguments,
  SentBy,
} from './nest/request-contract.js';
export type { StanRequestContract } from './core/options/request-contracts.js';
export type { RequestDefinition } from './core/payload/request-rules.js';

// Options
export { broadcast, type BroadcastOptions } from './core/options/broadcast.js';
export { durableQueue, type DurableQueueOptions } from './core/options/resolve-subscription.js';
export {
  uniqueClientId,
  type ReconnectOptions,
  type StanConnectionOptions,
  type StanDriverChoice,
} from './core/options/connection.js';
export {
  ackModes,
  undecodablePolicies,
  type AckMode,
  type DeadLetterOptions,
  type LaneOf,
  type RetryOptions,
  type StanSubscriptionOptions,
  type StartAt,
  type UndecodablePolicy,
} from './core/options/subscription.js';
export type { PerKeyOptions, RateLimitOptions } from './core/options/limits.js';
export { versionModes, type InboxOptions, type VersionMode, type VersionOptions } from './core/options/exactly-once.js';
export type {
  StanClientOptions,
  StanDeserializer,
  StanRateLimiter,
  StanDrainOptions,
  StanLagSource,
  StanTelemetryOptions,
  StanSerializer,
  StanServerOptions,
  HandleAbout,
  HandleOutcome,
  PublishAbout,
  RequestAttributes,
  StanTelemetry,
} from './core/options/server-and-client.js';
export type { StanPublishContract, StanPublishOptions, PublishReceipt } from './core/options/publish.js';

// Events and status
export type { StanStatus } from './core/driver/driver.js';
export type { StanConnectionEvent, StanServerEvents } from './nest/listeners/event-hub.js';
export type {
  AckWaitNearEvent,
  AfterFailure,
  CountedVersion,
  DeadLetterFailedEvent,
  DeadLetteredEvent,
  DeliveryEvent,
  DeliverySkippedEvent,
  HandledEvent,
  HandlerErrorEvent,
  UndecodableEvent,
} from './core/delivery/delivery-event.js';
export type { EventsLostEvent } from './core/reports/lost-events.js';

// Diagnostics channels and tracing
export { stanChannels, type ObservedConnection, type ObservedDelivery } from './core/observe/telemetry.js';
export type { PublishSettledEvent } from './core/observe/publish-observer.js';

// Exactly-once effects: the event store, and parked events
export { StanEventStore } from './core/store/event-store.js';
export { StanInboxStore } from './core/store/inbox-store.js';
export type {
  Advance,
  EntityVersion,
  ParkedEvent,
  ParkedFailure,
  ParkedGap,
  ParkedStream,
  ParkedQuery,
  TransactionLimit,
  VersionedEntity,
} from './core/store/event-store.js';

// The outbox, and its part of the store port
export { StanOutbox } from './nest/stan-outbox.js';
export type { StanOutboxEvent } from './nest/stan-outbox.js';
export type {
  NewOutboxEvent,
  OutboxCallQueue,
  OutboxEvent,
  OutboxQuery,
  OutboxRefusal,
  OutboxRound,
  OutboxState,
  OutboxStats,
  OutboxStore,
  StoredOutboxEvent,
} from './core/store/outbox-store.js';
export type {
  CountingEvent,
  EventParkedEvent,
  EventUnparkedEvent,
  GapOpenEvent,
} from './core/exactly-once/gated-handler.js';

// The server's monitoring endpoints
export { StanLag, StanMonitoring } from './stan-monitoring/index.js';
export type {
  ChannelLimits,
  Channelsz,
  Channelz,
  Clientsz,
  Clientz,
  LagOf,
  LagServer,
  Page,
  PageQuery,
  RowQuery,
  Serverz,
  StanLagOptions,
  StanMonitoringOptions,
  Storez,
  SubscriptionLag,
  Subscriptionz,
} from './stan-monitoring/index.js';

// Dead letters
export { decodePayload, parseDeadLetter, replaySubject } from './core/dead-letters/dead-letter.js';
export type { DeadLetter, DeadLetterSubscription } from './core/dead-letters/dead-letter.js';

// Errors
export {
  ClientReplacedError,
  CloseTimeoutError,
  ConnectFailedError,
  ConnectTimeoutError,
  DrainTimeoutError,
  DuplicateClientIdError,
  NotConnectedError,
  SessionLostError,
  StanClosedError,
  SubscribeFailedError,
  SubscribeTimeoutError,
  type ConnectFailedDetails,
  type ConnectTimeoutDetails,
} from './core/errors/connection.js';
export {
  BatchRerunError,
  DeadLetterFailedError,
  NewerEventVersionError,
  MalformedMessageError,
  MissingEventIdError,
  NoTransactionError,
  HandlerTimeoutError,
  UnfinishedHandlerError,
  UndecodablePayloadError,
  UnusableKeyError,
} from './core/errors/delivery.js';
export {
  EarlyCommitError,
  EventStoreError,
  MonitoringError,
  MonitoringNotSetError,
  NoReplicaSetError,
  StoreReadOnlyError,
  StoreSchemaError,
  StoreTimeoutError,
  UnsafeAdapterError,
  TransactionRolledBackError,
  TransactionTimeoutError,
  type MonitoringErrorDetails,
} from './core/errors/stores-and-tools.js';
export {
  DuplicatePackageError,
  HandlerConflictError,
  IncompatibleDependencyError,
  InvalidOptionError,
  InvalidSubjectError,
  MessagePatternUnsupportedError,
  UnusedStreamOptionsError,
  type HandlerConflictFacts,
  type IncompatibleDependencyFacts,
  type InvalidOptionDetails,
  type UnusedStreamOptionsDetails,
} from './core/errors/options.js';
export {
  InvalidHeadersError,
  InvalidPayloadError,
  SubjectNotInContractError,
  PayloadTooLargeError,
  PublishBufferFullError,
  CancelFailedError,
  PublishRefusedError,
  PublishTimeoutError,
  SerializationFailedError,
  type InvalidPayloadDetails,
  type PayloadIssue,
  type PublishFailureDetails,
  type PublishTimeoutFacts,
} from './core/errors/publish.js';
export {
  InvalidReplyError,
  InvalidRequestError,
  NoReplyError,
  NoRespondersError,
  ServiceError,
  type ServiceErrorDetails,
} from './core/errors/requests.js';
export { StanError, type StanErrorCode } from './core/errors/base.js';
