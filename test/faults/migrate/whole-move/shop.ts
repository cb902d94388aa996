import type { INestMicroservice } from '@nestjs/common';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ClientStan, durableQueue, RetryLaterException, ServerStan } from 'nestjs-stan';
import type { ServiceSelection } from '../../../../lib/migrate/positions/service.js';
import { cleanUpAfterTest } from '../../../support/cleanup.js';
import { listenerFor } from '../../../support/contract.js';
import { quietFor } from '../../../support/wait.js';
import type { Handling, Stored } from './repetitions.js';
import { isSentAgainByServer } from './repetitions.js';
import type { MoveServers, Side } from './servers.js';

/** One in this many events fails at first, and stays unacked while its service is migrated. */
const failEvery = 10;
const troubleLastsMs = 4_000;
/** Long enough that a busy machine causes no redelivery to another instance. */
const ackWaitMs = 6_000;
/** Events that a publisher sends before it slows down. */
const historyCount = 200;
/** Long enough to outlast every outage. */
const publishTimeoutMs = 120_000;

interface Ticket {
  readonly id: string;
  readonly number: number;
}

/** An event whose publish was acked. */
interface Published extends Stored {
  readonly channel: string;
  /** True if the publish was retried, so the server may have stored it twice [STAN-PUB-3]. */
  readonly isSentAgain: boolean;
}

/** A publisher that never stops; it is restarted once, with another driver. */
export class Publisher {
  readonly published = new Map<string, Published>();
  private client: ClientStan;
  private side: Side = 'stan';
  private isStopped = false;
  private readonly loop: Promise<void>;

  constructor(
    readonly name: string,
    private readonly servers: MoveServers,
    private readonly channels: readonly string[],
  ) {
    this.client = this.connect('stan');
    this.loop = this.publishOn();
    cleanUpAfterTest(() => this.stop());
  }

  /** A rolling restart: the new process publishes before the old one ends. */
  async restart(side: Side): Promise<void> {
    const old = this.client;
    const next = this.connect(side);
    await next.connect();
    this.client = next;
    this.side = side;
    await old.close();
  }

  async stop(): Promise<void> {
    this.isStopped = true;
    await this.loop;
    await this.client.close();
  }

  private connect(side: Side): ClientStan {
    return new ClientStan({ ...this.servers.connectionTo(side), clientId: `${this.name}-${side}`, publishTimeoutMs });
  }

  private async publishOn(): Promise<void> {
    for (let number = 1; !this.isStopped; number += 1) {
      const channel = this.channels[number % this.channels.length] ?? '';
      const ticket: Ticket = { id: `${this.name}-${number}`, number };
      const [side, sentAt] = [this.side, performance.now()];
      const { attempts } = await this.client.emitAsync(channel, ticket);
      this.published.set(ticket.id, { channel, side, sentAt, ackedAt: performance.now(), isSentAgain: attempts > 1 });
      if (number > historyCount) await quietFor(60);
    }
  }
}

export interface ServiceKind {
  readonly channels: readonly string[];
  /** More than one means a queue group. Otherwise the durable belongs to the client id. */
  readonly instances: number;
  readonly hasGroup: boolean;
  /** Each instance adds its number. */
  readonly clientId: string;
}

/** A service with several instances, which tracks what it has handled. */
export class Service {
  private readonly handled = new Map<string, Handling[]>();
  private readonly troubledUntil = new Map<string, number>();
  private apps: INestMicroservice[] = [];

  constructor(
    readonly name: string,
    private readonly kind: ServiceKind,
    private readonly servers: MoveServers,
  ) {
    cleanUpAfterTest(() => this.stop());
  }

  /** The arguments for `migrate service`. */
  get selection(): ServiceSelection {
    return this.kind.hasGroup ? { name: this.name } : { clientId: `${this.kind.clientId}-0` };
  }

  async start(side: Side): Promise<void> {
    const indexes = Array.from({ length: this.kind.instances }, (_, index) => index);
    this.apps = await Promise.all(indexes.map((index) => this.startOne(side, `${this.kind.clientId}-${index}`)));
  }

  /** Lets handlers finish; events that cannot be handled yet stay unacked. */
  async stop(): Promise<void> {
    await Promise.all(this.apps.splice(0).map((app) => app.close()));
  }

  /** The events on its channels that it has not handled. */
  missing(published: ReadonlyMap<string, Published>): string[] {
    const meant = [...published].filter(([, { channel }]) => this.kind.channels.includes(channel));
    return meant.flatMap(([id]) => (this.handled.has(id) ? [] : [id]));
  }

  /** The events that it has handled twice, excluding unavoidable redeliveries. */
  repeated(published: ReadonlyMap<string, Published>): string[] {
    const stored = [...published.values()];
    return [...this.handled].flatMap(([id, handlings]) => {
      const event = published.get(id);
      const ofChannel = stored.filter(({ channel }) => channel === event?.channel);
      const isExplained = handlings
        .slice(1)
        .every((second, index) =>
          isSentAgainByServer([handlings[index] ?? second, second], this.servers.kills, ofChannel),
        );
      if (isExplained || event?.isSentAgain === true) return [];
      return [`${id}: ${handlings.map(({ side, at }) => `${side} at ${(at / 1_000).toFixed(1)}`).join(', ')}`];
    });
  }

  private async startOne(side: Side, clientId: string): Promise<INestMicroservice> {
    const handle = (ticket: Ticket): void => this.handle(side, ticket);
    const controllers = this.kind.channels.map((channel) => listenerFor(channel, {}, handle));

    @Module({ controllers })
    class ServiceModule {}

    const durable = this.kind.hasGroup
      ? durableQueue(this.name)
      : { durableName: this.name, startAt: 'first' as const };
    const subscription = { ...durable, ackWaitMs, maxInFlight: 64 };
    const strategy = new ServerStan({ ...this.servers.connectionTo(side), clientId, subscription });
    const app = await NestFactory.createMicroservice(ServiceModule, { strategy, logger: false });
    await app.listen();
    return app;
  }

  private handle(side: Side, { id, number }: Ticket): void {
    const at = performance.now();
    if (number % failEvery === 0) {
      const until = this.troubledUntil.get(id) ?? at + troubleLastsMs;
      this.troubledUntil.set(id, until);
      if (at < until) throw new RetryLaterException(until - at, 'the warehouse is unavailable');
    }
    this.handled.set(id, [...(this.handled.get(id) ?? []), { side, at }]);
  }
}
