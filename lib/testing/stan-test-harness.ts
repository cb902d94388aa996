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
import { assertObjectIfSet } from '../core/options/rules.js';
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
 * An app with its own embedded broker, for one test. Emit events, wait for what happens to them, and advance the clock
 * instead of sleeping.
 *
 * `emitted()`, `handled()` and the like resolve with the first matching fact, past or future. On timeout they reject
 * with a {@link FactMissingError} that includes the timeline.
 * @publicApi
 */
export class StanTestHarness {
  /** The clients behind `emit()`, one per driver. */
  private readonly emitters = new Map<StanDriverChoice | undefined, ClientStan>();
  /** The app's server. `emit()` uses its driver, so that the app's declared streams apply. */
  private server: ServerStan | undefined;
  private readonly outboxes: StanOutbox[] = [];
  private startedApp: HarnessApp | undefined;
  private stopObserving: (() => void) | undefined;
  private closing: Promise<void> | undefined;

  private constructor(
    /** The embedded broker, for its faults, clock and monitoring endpoints. */
    readonly broker: StanBroker,
    private readonly log: FactLog,
    private readonly timeoutMs: number,
    /** The default driver on a JetStream broker. */
    private readonly driver: StanDriverChoice | undefined,
  ) {}

  /**
   * Starts a broker on a free port, then the app, and resolves once the app is listening. If it rejects, everything is
   * closed.
   */
  static async start(options: StanTestHarnessOptions): Promise<StanTestHarness> {
    const log = new FactLog();
    const wanted = options.broker === 'jetstream' ? { jetstream: true } : options.broker;
    assertObjectIfSet(wanted, 'StanTestHarness', 'broker');
    assertObjectIfSet(options.server, 'StanTestHarness', 'server');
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

  /**
   * Returns a provider from any module of the app. A string or symbol token needs a type argument: `get<Clock>(CLOCK)`.
   */
  get<T>(token: InjectionToken<T>): T;
  // A separate overload, because a union with `unknown` would lose the class's type.
  // eslint-disable-next-line @typescript-eslint/unified-signatures
  get<T>(token: unknown): T;
  get<T>(token: unknown): T {
    return this.app.get<T>(token, { strict: false });
  }

  /** Emits an event as another service would, with id, key and headers if given; resolves once the broker has stored it. */
  emit(subject: string, data: unknown, options?: StanEmitOptions): Promise<PublishReceipt> {
    return this.getEmitter(this.server?.chosenDriver ?? this.driver).emitAsync(subject, data, options);
  }

  /** Waits until the broker has stored a matching event. */
  emitted<T = unknown>(
    subject: string,
    predicate?: FactPredicate<T>,
    options?: WaitForFactOptions,
  ): Promise<HarnessFact<T>> {
    return this.fact('emitted', subject, predicate, options);
  }

  /** Waits until a handler of the app has succeeded on a matching event. */
  handled<T = unknown>(
    subject: string,
    predicate?: FactPredicate<T>,
    options?: WaitForFactOptions,
  ): Promise<HarnessFact<T>> {
    return this.fact('handled', subject, predicate, options);
  }

  /** Waits until a handler of the app has failed on a matching event. `fact.error` is the error. */
  failed<T = unknown>(
    subject: string,
    predicate?: FactPredicate<T>,
    options?: WaitForFactOptions,
  ): Promise<HarnessFact<T>> {
    return this.fact('failed', subject, predicate, options);
  }

  /** Waits until the broker has received an ack for a matching event. */
  acked<T = unknown>(
    subject: string,
    predicate?: FactPredicate<T>,
    options?: WaitForFactOptions,
  ): Promise<HarnessFact<T>> {
    return this.fact('acked', subject, predicate, options);
  }

  /** Waits for the first delivery of a matching event. */
  delivered<T = unknown>(
    subject: string,
    predicate?: FactPredicate<T>,
    options?: WaitForFactOptions,
  ): Promise<HarnessFact<T>> {
    return this.fact('delivered', subject, predicate, options);
  }

  /** Waits for a redelivery of a matching event. `fact.redeliveryCount` is its number. */
  redelivered<T = unknown>(
    subject: string,
    predicate?: FactPredicate<T>,
    options?: WaitForFactOptions,
  ): Promise<HarnessFact<T>> {
    return this.fact('redelivered', subject, predicate, options);
  }

  /** The facts so far, oldest first. Use it after `settle()` or `advance()` to assert that something did not happen. */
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

  /** Everything that has happened, one line per entry, for debugging a failing test. */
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
    options: WaitForFactOptions = {},
  ): Promise<HarnessFact<T>> {
    assertObjectIfSet(options, `StanTestHarness.${kind}()`);
    const { times = 1, timeoutMs = this.timeoutMs } = options;
    const found = await this.log.expect({ kind, subject, predicate, times, timeoutMs });
    return found as HarnessFact<T>;
  }

  /** Resolves with true if a relay has published since the last call, unless it timed out waiting for acks. */
  private async flushOutboxes(): Promise<boolean> {
    if (this.outboxes.length === 0) return false;
    const flushed = Promise.all(this.outboxes.map((outbox) => outbox.flush()));
    return (await isDoneWithin(this.timeoutMs, flushed)) && (await flushed).includes(true);
  }

  /** A service that finds its control channel empty waits a second for stored pauses at start. */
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

/** Imported lazily, because the JetStream client is an optional peer dependency. */
async function chooseJetStream(): Promise<StanDriverChoice> {
  const { jetstream } = await import('../jetstream/jetstream.js');
  return jetstream();
}
