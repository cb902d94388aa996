import type { InjectionToken } from '@nestjs/common';
import type { Duration } from '../broker/index.js';
import { StanBroker } from '../broker/index.js';
import { durationToMs } from '../broker/clock/virtual-clock.js';
import { isDoneWithin } from '../core/clock.js';
import { encodePauses } from '../core/delivery/pauses.js';
import type { StanDriverChoice } from '../core/options/connection.js';
import type { PublishReceipt } from '../core/options/publish.js';
import { createDecoder } from '../core/payload/codec.js';
import type { StanEmitOptions } from '../core/payload/headers.js';
import { ClientStan } from '../nest/client-stan.js';
import type { StanContext } from '../nest/stan-context.js';
import type { ServerStan } from '../nest/server-stan.js';
import type { StanOutbox } from '../nest/stan-outbox.js';
import { createAppClock } from './app-clock.js';
import { FactLog } from './fact-log.js';
import type { FactKind, FactPredicate, HarnessFact } from './harness-fact.js';
import type { HarnessApp, StanTestHarnessOptions, WaitForFactOptions } from './harness-options.js';
import { harnessDefaults } from './harness-options.js';
import { observeBroker } from './observe-broker.js';
import { observeRejectedPublishes } from './observe-rejected-publishes.js';
import { startApp } from './start-app.js';
import { watchHandlers } from './watch-handlers.js';
import type { HandlerWatcher } from './watch-handlers.js';

/**
 * An app and a STAN broker of its own, for one test: events go in, facts come out, and 30 seconds pass at once.
 *
 * Every `emitted`, `handled`, … resolves with the first fact that fits, whether it has happened already or is still to
 * come, and rejects with a {@link FactMissingError} that ends with a timeline of all that did happen.
 * @publicApi
 */
export class StanTestHarness {
  /** Publishers for `emit()`, by their drivers. */
  private readonly emitters = new Map<StanDriverChoice | undefined, ClientStan>();
  /** Of the app: what it has declared counts for `emit()`, too. */
  private server: ServerStan | undefined;
  private readonly outboxes: StanOutbox[] = [];
  private startedApp: HarnessApp | undefined;
  private stopObserving: (() => void) | undefined;
  private closing: Promise<void> | undefined;

  private constructor(
    /** The broker, with its faults, its clock and its monitoring. */
    readonly broker: StanBroker,
    private readonly log: FactLog,
    private readonly timeoutMs: number,
    /** For JetStream, unless the app chooses another. */
    private readonly driver: StanDriverChoice | undefined,
  ) {}

  /**
   * Starts a broker on a free port, then the app; it listens when the promise resolves. After a rejection nothing stays
   * open.
   */
  static async start(options: StanTestHarnessOptions): Promise<StanTestHarness> {
    const log = new FactLog();
    const wanted = options.broker === 'jetstream' ? { jetstream: true } : options.broker;
    const broker = await StanBroker.start({ port: 0, clock: 'virtual', ...wanted });
    const driver = wanted?.jetstream === true ? (options.server?.driver ?? (await chooseJetStream())) : undefined;
    const harness = new StanTestHarness(broker, log, options.timeoutMs ?? harnessDefaults.timeoutMs, driver);
    const decoder = createDecoder(options.server?.deserializer);
    observeBroker(broker, log, (subject, data) => decoder.decode(subject, data));
    harness.stopObserving = observeRejectedPublishes(broker, log);
    try {
      const connection = { broker, url: broker.url, clusterId: broker.clusterId };
      harness.startedApp = await startApp(options, connection, {
        driver,
        onServer: (server) => harness.watch(server, wanted?.clock !== 'real'),
        onOutbox: (outbox) => {
          if (outbox.isEnabled) harness.outboxes.push(outbox);
        },
        onDriverReplaced: () => log.remark(driverReplaced),
        openControl: (subject) => harness.openControl(subject),
      });
    } catch (error) {
      await harness.close();
      throw error;
    }
    return harness;
  }

  /** The app under test. */
  get app(): HarnessApp {
    if (this.startedApp === undefined) throw new Error('the app of this harness has not been started');
    return this.startedApp;
  }

  /** A provider of the app, in any of its modules, typed by its class. A string or symbol token needs the type: `get<Clock>(CLOCK)`. */
  get<T>(token: InjectionToken<T>): T;
  // An overload of its own, since `unknown` would swallow the type that a class brings along.
  // eslint-disable-next-line @typescript-eslint/unified-signatures
  get<T>(token: unknown): T;
  get<T>(token: unknown): T {
    return this.app.get<T>(token, { strict: false });
  }

  /** Emits an event as another service would, with id, key and headers if given; resolves once the broker has stored it. */
  emit(subject: string, data: unknown, options?: StanEmitOptions): Promise<PublishReceipt> {
    return this.getEmitter(this.server?.chosenDriver ?? this.driver).emitAsync(subject, data, options);
  }

  /** The broker has stored an event of the subject that fits. */
  emitted<T = unknown>(
    subject: string,
    predicate?: FactPredicate<T>,
    options?: WaitForFactOptions,
  ): Promise<HarnessFact<T>> {
    return this.fact('emitted', subject, predicate, options);
  }

  /** A handler of the app has finished with an event that fits, without an error. */
  handled<T = unknown>(
    subject: string,
    predicate?: FactPredicate<T>,
    options?: WaitForFactOptions,
  ): Promise<HarnessFact<T>> {
    return this.fact('handled', subject, predicate, options);
  }

  /** A handler of the app has failed with an event that fits; `fact.error` says how. */
  failed<T = unknown>(
    subject: string,
    predicate?: FactPredicate<T>,
    options?: WaitForFactOptions,
  ): Promise<HarnessFact<T>> {
    return this.fact('failed', subject, predicate, options);
  }

  /** The broker has taken an ack for an event that fits. */
  acked<T = unknown>(
    subject: string,
    predicate?: FactPredicate<T>,
    options?: WaitForFactOptions,
  ): Promise<HarnessFact<T>> {
    return this.fact('acked', subject, predicate, options);
  }

  /** The broker has sent an event that fits for the first time. */
  delivered<T = unknown>(
    subject: string,
    predicate?: FactPredicate<T>,
    options?: WaitForFactOptions,
  ): Promise<HarnessFact<T>> {
    return this.fact('delivered', subject, predicate, options);
  }

  /** The broker has sent an event that fits again; `fact.redeliveryCount` says how often by then. */
  redelivered<T = unknown>(
    subject: string,
    predicate?: FactPredicate<T>,
    options?: WaitForFactOptions,
  ): Promise<HarnessFact<T>> {
    return this.fact('redelivered', subject, predicate, options);
  }

  /** What has happened so far, oldest first; to show that something has not, after `settle()` or `advance()`. */
  facts<T = unknown>(kind: FactKind, subject: string): readonly HarnessFact<T>[] {
    return this.log.all(kind, subject) as HarnessFact<T>[];
  }

  /**
   * Advances the clock of the broker and the outbox: redeliveries, expiries, heartbeat timeouts and delayed events that are
   * due take place. Resolves once the broker, its connections and the outbox are idle; handlers may still be running.
   * @throws BrokerOptionError (STAN_INVALID_OPTION) if the broker was given a real clock
   */
  async advance(duration: Duration): Promise<void> {
    const ms = durationToMs(duration);
    await this.flushOutboxes();
    this.log.remark(`the clock is advanced by ${typeof duration === 'number' ? `${duration} ms` : duration}`);
    this.log.clockMs += ms;
    await this.broker.advance(duration);
    for (const outbox of this.outboxes) outbox.advanceClock(ms);
    if (this.outboxes.length > 0) await this.settle();
  }

  /** Resolves once the broker and its connections are idle, and the outbox has published every event that it can. */
  async settle(): Promise<void> {
    // A handler of a published event may add the next one. The limit ends an endless chain.
    for (let pass = 0; pass < maxSettlePasses; pass += 1) {
      await this.broker.settle();
      if (!(await this.flushOutboxes())) return;
    }
  }

  /** Everything that has happened, a line each: for the output of a test that fails. */
  timeline(): string {
    return this.log.timeline;
  }

  /** Closes the app, then the broker. Idempotent. */
  close(): Promise<void> {
    this.closing ??= this.closeAll();
    return this.closing;
  }

  private async fact<T>(
    kind: FactKind,
    subject: string,
    predicate: FactPredicate<T> | undefined,
    { times = 1, timeoutMs = this.timeoutMs }: WaitForFactOptions = {},
  ): Promise<HarnessFact<T>> {
    const found = await this.log.expect({ kind, subject, predicate, times, timeoutMs });
    return found as HarnessFact<T>;
  }

  /** Resolves with true if a relay has published since the last call, unless it timed out waiting for acks. */
  private async flushOutboxes(): Promise<boolean> {
    if (this.outboxes.length === 0) return false;
    const flushed = Promise.all(this.outboxes.map((outbox) => outbox.flush()));
    return (await isDoneWithin(this.timeoutMs, flushed)) && (await flushed).includes(true);
  }

  /** Where it is empty, the start of a service waits a second for its pauses. */
  private async openControl(subject: string): Promise<void> {
    await this.getEmitter(this.driver).emitAsync(subject, JSON.parse(encodePauses([]).toString()));
  }

  private getEmitter(driver: StanDriverChoice | undefined): ClientStan {
    const { clusterId, url } = this.broker;
    const known = this.emitters.get(driver);
    const emitter = known ?? new ClientStan({ clusterId, servers: url, clientId: 'test-harness', driver });
    this.emitters.set(driver, emitter);
    return emitter;
  }

  private watch(server: ServerStan, hasVirtualClock: boolean): void {
    this.server = server;
    watchHandlers(server, this.watcher());
    if (hasVirtualClock) server.followClock(createAppClock(this.broker.clock));
  }

  private watcher(): HandlerWatcher {
    const add = (kind: 'handled' | 'failed', data: unknown, context: StanContext, error: unknown) =>
      this.log.add({
        kind,
        data,
        error,
        clientId: '',
        queueGroup: '',
        subject: context.getSubject(),
        sequence: context.getSequence(),
        headers: context.getHeaders(),
        redeliveryCount: context.getRedeliveryCount(),
      });
    return {
      handled: (data, context) => add('handled', data, context, undefined),
      failed: (data, context, error) => add('failed', data, context, error),
      rejected: (subject, sequence, error) => {
        const emitted = this.log.all('emitted', subject).find((fact) => fact.sequence === sequence);
        if (emitted !== undefined) this.log.add({ ...emitted, kind: 'failed', clientId: '', queueGroup: '', error });
      },
      skipped: (subject, sequence, reason) => {
        this.log.remark(`${subject} #${sequence} not handled: ${reason}`);
      },
    };
  }

  private async closeAll(): Promise<void> {
    try {
      await this.startedApp?.close();
    } finally {
      await Promise.all([...this.emitters.values()].map((emitter) => emitter.close()));
      this.stopObserving?.();
      await this.broker.close();
    }
  }
}

const driverReplaced =
  "the app chooses JetStream, but runs on STAN here; to test it on JetStream, pass broker: 'jetstream'";

const maxSettlePasses = 100;

/** Loaded only for a test that needs it: the client is an optional package. */
async function chooseJetStream(): Promise<StanDriverChoice> {
  const { jetstream } = await import('../jetstream/jetstream.js');
  return jetstream();
}
