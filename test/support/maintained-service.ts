import { durableQueue, RetryLaterException } from 'nestjs-stan';
import type { ClientStan, StanServerOptions, StanSubscriptionOptions } from 'nestjs-stan';
import { firstValueFrom } from 'rxjs';
import { expect } from 'vitest';
import { cleanUpAfterTest } from './cleanup.js';
import { listenerFor, upTo } from './contract.js';
import type { Random } from './random.js';
import { startStanApp, startStanClient } from './stan-app.js';
import type { StanApp, StanAppOptions } from './stan-app.js';
import { eventually, latch } from './wait.js';

interface MaintainedServiceOptions {
  readonly broker: StanAppOptions['broker'];
  readonly subject: string;
  readonly random: Random;
  /** How many events the durable has not sent or has no ack for, according to the server. */
  readonly countUnacked: () => Promise<number>;
  readonly server?: Partial<StanServerOptions>;
  readonly subscription?: StanSubscriptionOptions;
}

/** A `running` event ends in the next round, and a `deferred` one is retried until the test ends. */
type EventKind = 'quick' | 'running' | 'deferred';

const reconnect = { maxDelayMs: 500 };
const timeoutMs = 90_000;

/** Two or three instances that share a durable, and a ledger of their events. For tests of maintenance on any broker. */
export class MaintainedService {
  private readonly instances: StanApp[] = [];
  private readonly stopped: StanApp[] = [];
  /** By id. */
  private readonly events: EventKind[] = [];
  private readonly started = new Set<number>();
  private readonly succeeded = new Set<number>();
  /** The events whose ack the server has confirmed. */
  private readonly confirmed = new Set<number>();
  private readonly violations: string[] = [];
  private endOfRuns = latch();
  private isDeferring = true;

  private constructor(
    private readonly options: MaintainedServiceOptions,
    private readonly client: ClientStan,
  ) {}

  static async start(options: MaintainedServiceOptions): Promise<MaintainedService> {
    const service = new MaintainedService(options, await startStanClient(options.broker, { reconnect }));
    for (let count = options.random.integer(2, 3); count > 0; count -= 1) await service.addInstance();
    return service;
  }

  /** The warnings and errors of all instances so far. */
  get warnings(): string[] {
    const lines = [...this.stopped, ...this.instances].flatMap(({ log }) => log);
    return lines.filter(({ level }) => level === 'warn' || level === 'error').map(({ text }) => text);
  }

  /** Checks the ledger, and leaves acked, running and deferred events for the next step of maintenance. */
  async runRound(): Promise<void> {
    const { random } = this.options;
    this.endOfRuns.open();
    await this.publish(upTo(random.integer(3, 8)).map(() => random.weighted({ quick: 7, deferred: 1 })));
    await this.confirmAcks();
    this.endOfRuns = latch();
    await this.publish(upTo(random.integer(0, 2)).map(() => 'running'));
  }

  /** STAN would pass the events of an instance that is still reconnecting to its peers. */
  async waitUntilConnected(): Promise<void> {
    const connections = [this.client, ...this.instances.map(({ server }) => server)];
    for (const { status } of connections)
      await eventually(async () => expect(await firstValueFrom(status)).toBe('connected'), { timeoutMs });
  }

  /** Replaces the oldest instance. */
  async deploy(): Promise<void> {
    await this.addInstance();
    const oldest = this.instances.shift()!;
    this.stopped.push(oldest);
    const closing = oldest.close();
    this.endOfRuns.open();
    await closing;
  }

  /** Lets every event succeed, and checks that none is lost and that all instances are healthy. */
  async finish(): Promise<void> {
    this.isDeferring = false;
    this.endOfRuns.open();
    await this.confirmAcks();
    await eventually(() => expect(this.instances.flatMap(({ server }) => server.problems())).toEqual([]), {
      timeoutMs,
    });
  }

  private async addInstance(): Promise<void> {
    const { broker, subject, server, subscription } = this.options;
    const options = { ...durableQueue('billing'), ackWaitMs: 2_000, concurrency: 32, ...subscription };
    const instance = await startStanApp({
      broker,
      server: { reconnect, ...server },
      controllers: [listenerFor(subject, options, (id: number) => this.handle(id))],
      onServer: (transport) =>
        transport.on('eventsLost', (loss) => void this.violations.push(`a loss was reported: ${JSON.stringify(loss)}`)),
    });
    this.instances.push(instance);
    cleanUpAfterTest(() => this.endOfRuns.open());
  }

  private async handle(id: number): Promise<void> {
    if (this.confirmed.has(id)) this.violations.push(`event ${id} ran again after its ack was confirmed`);
    this.started.add(id);
    if (this.isDeferred(id)) throw new RetryLaterException(2_000);
    if (this.events[id] === 'running') await this.endOfRuns.promise;
    this.succeeded.add(id);
  }

  private isDeferred(id: number): boolean {
    return this.isDeferring && this.events[id] === 'deferred';
  }

  private async publish(kinds: readonly EventKind[]): Promise<void> {
    for (const kind of kinds) await this.client.emitAsync(this.options.subject, this.events.push(kind) - 1);
    const findUnstarted = () => upTo(this.events.length).filter((id) => !this.started.has(id));
    await eventually(() => expect(findUnstarted()).toEqual([]), { what: 'all events to start', timeoutMs });
  }

  /** Waits until only the deferred events are unacked. */
  private async confirmAcks(): Promise<void> {
    const due = upTo(this.events.length).filter((id) => !this.isDeferred(id));
    const isSettled = async () => {
      if (this.violations.length > 0) return;
      expect(due.filter((id) => !this.succeeded.has(id))).toEqual([]);
      expect(await this.options.countUnacked()).toBe(this.events.length - due.length);
    };
    await eventually(isSettled, { what: 'the acks of all events that are not deferred', timeoutMs, intervalMs: 100 });
    expect(this.violations).toEqual([]);
    for (const id of due) this.confirmed.add(id);
  }
}
