import type { Clock } from '../../core/clock.js';
import { unwrapFailedReplay } from '../../core/delivery/dead-letter.js';
import type { DeadLetter } from '../../core/delivery/dead-letter.js';
import type { DeliveryEvent, DeliveryPipelineSetup } from '../../core/delivery/delivery-event.js';
import { DeliveryPipeline } from '../../core/delivery/delivery-pipeline.js';
import type { DriverMessage } from '../../core/driver/driver.js';
import type { StanEventStore } from '../../core/event-store.js';
import { BatchInbox } from '../../core/inbox/batch-inbox.js';
import type { GatedHandler, CountingEvent, Gate } from '../../core/inbox/gated-handler.js';
import { Gates } from '../../core/inbox/gates.js';
import { HandleObserver } from '../../core/observe/handle-observer.js';
import { isDeliveryObserved, parseTraceId } from '../../core/observe/telemetry.js';
import type { GuardedTelemetry } from '../../core/observe/telemetry.js';
import type { ResolvedServerOptions } from '../../core/options/server-and-client.js';
import type { ResolvedSubscriptionOptions } from '../../core/options/subscription.js';
import { covers, isPattern } from '../../core/options/subject-patterns.js';
import type { Decoder } from '../../core/payload/codec.js';
import { BatchScopes } from './batch-scopes.js';
import { exceptionClassifier } from './exceptions.js';
import { createDecode, requireStore } from './handlers.js';
import type { CheckedHandlers, SubscribableHandler } from './handlers.js';
import { ReplayInbox, toReplayGroups } from './replay-inbox.js';
import type { HandlerRunner, ObservedHandler } from './run-handler.js';

/** The delivery pipelines of a server: one for each handler, and one for each inbox of replayed dead letters. */
export class HandlerPipelines {
  private readonly pipelines: ReadonlyMap<SubscribableHandler, DeliveryPipeline>;
  /** These only forward dead letters to the pipelines of their handlers. */
  private readonly replays: ReadonlyMap<ReplayInbox, DeliveryPipeline>;
  /** Set once a handler or one of its batches needs the event store. */
  transactions: Gates | undefined;
  private readonly batchScopes: BatchScopes;
  private isStopped = false;
  private readonly wildcardHandlers: readonly SubscribableHandler[];

  constructor(
    { handlers, transactional, store }: CheckedHandlers,
    private readonly setup: PipelinesSetup,
  ) {
    this.batchScopes = new BatchScopes(handlers, (handler) => this.openBatchInbox(handler, store));
    this.wildcardHandlers = handlers.filter(({ subject }) => isPattern(subject));
    const gated = new Map(transactional.map((handler) => [handler, this.toTransactional(handler)]));
    this.transactions = store === undefined ? undefined : this.openTransactions(store, [...gated.values()]);
    this.pipelines = new Map(
      handlers.map((handler) => {
        const itself = gated.get(handler);
        const gate = itself === undefined ? undefined : this.transactions?.createGate(itself);
        return [handler, this.handlerPipeline(handler, gate)];
      }),
    );
    const inboxes = toReplayGroups(handlers).map((group) => new ReplayInbox(group, this.setup.clock));
    this.replays = new Map(inboxes.map((inbox) => [inbox, this.replayPipeline(inbox)]));
  }

  listHandlers(): readonly (readonly [Subscribed, DeliveryPipeline])[] {
    return [...this.pipelines];
  }

  listReplays(): readonly (readonly [Subscribed, DeliveryPipeline])[] {
    return [...this.replays];
  }

  /** The handler whose pattern covers a subject. */
  findWildcardHandler(subject: string): SubscribableHandler | undefined {
    return this.wildcardHandlers.find((one) => covers(one.subject, subject));
  }

  runningCount(): number {
    return [...this.pipelines.values()].reduce((sum, pipeline) => sum + pipeline.runningCount(), 0);
  }

  /** Starts no new handlers. Resolves once none is running. */
  async stop(): Promise<void> {
    this.isStopped = true;
    const pipelines = [...this.pipelines.values(), ...this.replays.values()];
    for (const pipeline of pipelines) pipeline.stop();
    await Promise.all([this.transactions?.stop(), ...pipelines.map((pipeline) => pipeline.whenIdle())]);
  }

  private openTransactions(store: StanEventStore, transactional: readonly GatedHandler[]): Gates {
    const { options, clock, storeDeadLetter, onStoreFailure } = this.setup;
    const setup = {
      store,
      clientId: options.connection.clientId,
      clock,
      classifier: exceptionClassifier,
      emit: (event: DeliveryEvent | CountingEvent) => this.emit(event),
      storeDeadLetter,
    };
    return new Gates(setup, transactional, onStoreFailure);
  }

  private openBatchInbox(handler: SubscribableHandler, known: StanEventStore | undefined): BatchInbox {
    const store = known ?? requireStore(this.setup.options, `the option inbox of the StanBatch in ${handler.name}`);
    const gates = (this.transactions ??= this.openTransactions(store, []));
    return new BatchInbox(store, gates, () => {
      if (!this.isStopped) gates.start();
    });
  }

  private toTransactional(handler: SubscribableHandler): GatedHandler {
    const { name, service, subject, options } = handler;
    const observed = this.observe(handler);
    return {
      name,
      service,
      subject,
      options,
      take: (message, origin) => this.getPipeline(handler).take(message, origin),
      run: async (data, delivery, transaction) => {
        const { sequence } = delivery.message;
        try {
          await this.setup.runner.run(observed, sequence, data, delivery, transaction);
          observed.observer.end(sequence, 'acked');
        } catch (error) {
          observed.observer.end(sequence, 'redelivery');
          throw error;
        }
      },
    };
  }

  private handlerPipeline(handler: SubscribableHandler, gate: Gate | undefined): DeliveryPipeline {
    const { runner, decoder, storeDeadLetter } = this.setup;
    const observed = this.observe(handler);
    return new DeliveryPipeline({
      ...this.pipelineBasics(handler, observed.observer),
      deadLetterRequests: this.setup.deadLetterRequests,
      decode: createDecode(handler, decoder),
      handle: gate ?? ((data, delivery) => runner.run(observed, delivery.message.sequence, data, delivery)),
      storeDeadLetter,
    });
  }

  private replayPipeline(inbox: ReplayInbox): DeliveryPipeline {
    const basics = this.pipelineBasics(inbox, new HandleObserver(this.setup.telemetry));
    return new DeliveryPipeline({
      ...basics,
      decode: ({ data }) => inbox.decode(data),
      // The pipeline passes on the result of `decode`.
      handle: (deadLetter, delivery) =>
        inbox.replay(deadLetter as DeadLetter, delivery, (handler, message, origin) =>
          this.getPipeline(handler).take(message, origin),
        ),
      // A dead letter also waits while its handler has no free slot, which does not mean that the handler is slow.
      emit: (event) => {
        if (event.type !== 'ackWaitNear') basics.emit(event);
      },
      // Successes are reported by the handler's own pipeline.
      hasListeners: () => false,
      storeDeadLetter: (target, deadLetter) => this.setup.storeDeadLetter(target, unwrapFailedReplay(deadLetter)),
    });
  }

  private getPipeline(handler: SubscribableHandler): DeliveryPipeline {
    const pipeline = this.pipelines.get(handler);
    if (pipeline === undefined) throw new Error(`${handler.name} is not subscribed`);
    return pipeline;
  }

  /** Adds the handler's wildcard pattern to an event from a gate. */
  private emit(event: DeliveryEvent | CountingEvent): void {
    if (this.wildcardHandlers.length > 0 && 'handler' in event) {
      const { handler, subject } = event;
      const found = this.wildcardHandlers.find((one) => one.name === handler && covers(one.subject, subject));
      if (found !== undefined) {
        this.setup.emit({ ...event, pattern: found.subject });
        return;
      }
    }
    this.setup.emit(event);
  }

  private observe(handler: SubscribableHandler): ObservedHandler {
    return {
      handler,
      observer: new HandleObserver(this.setup.telemetry),
      batchScope: this.batchScopes.create(handler),
    };
  }

  private pipelineBasics(subscribed: Subscribed, observer: HandleObserver): PipelineBasics {
    const { name, service, subject, options } = subscribed;
    const { hasListeners, options: server, clock } = this.setup;
    return {
      options,
      service,
      handlerName: name,
      clientId: server.connection.clientId,
      classifier: exceptionClassifier,
      pattern: isPattern(subject) ? subject : undefined,
      emit: (event) => {
        observer.onDeliveryEvent(event);
        this.setup.emit(event);
      },
      hasListeners: () => observer.wantsOutcomes || hasListeners() || isDeliveryObserved(),
      getTraceId: ({ sequence, headerText }) => observer.getTraceId(sequence) ?? parseTraceId(headerText),
      onAckDropped: (message) => this.setup.onAckDropped(subscribed, message),
      clock,
    };
  }
}

/** A handler or a replay inbox: each has a subscription and a pipeline. */
export interface Subscribed {
  readonly subject: string;
  /** The name in events and dead letters. */
  readonly name: string;
  readonly service: string;
  readonly options: ResolvedSubscriptionOptions;
  /** True for a replay inbox, which only forwards dead letters to handlers. */
  readonly isReplay?: boolean;
}

/** The options and dependencies of a server's pipelines. */
export interface PipelinesSetup {
  readonly options: ResolvedServerOptions;
  /** For ack waits and retries. */
  readonly clock: Clock;
  readonly decoder: Decoder;
  readonly telemetry: GuardedTelemetry | undefined;
  readonly runner: HandlerRunner;
  /** Whether the app listens to `handled`. */
  readonly hasListeners: () => boolean;
  readonly emit: (event: DeliveryEvent | CountingEvent) => void;
  /** Polling the event store for parked events failed. */
  readonly onStoreFailure: (error: unknown) => void;
  readonly onAckDropped: (subscribed: Subscribed, message: DriverMessage) => void;
  readonly deadLetterRequests?: DeliveryPipelineSetup['deadLetterRequests'];
  readonly storeDeadLetter: (subject: string, deadLetter: DeadLetter) => Promise<void>;
}

type PipelineBasics = Omit<DeliveryPipelineSetup, 'decode' | 'handle' | 'storeDeadLetter'>;
