import { setTimeout as sleep } from 'node:timers/promises';
import { Controller, Module } from '@nestjs/common';
import type { INestMicroservice } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Payload } from '@nestjs/microservices';
import { ClientStan, durableQueue, RetryLaterException, ServerStan, StanEventPattern } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import type { RealServers } from './real-servers.js';

/** The broker that a service or a publisher uses. */
export type Side = 'stan' | 'jetstream';

const channel = 'ticket:created';
/** One in this many events fails at first, and stays unacked while its service is migrated. */
const failEvery = 50;
const troubleLastsMs = 5_000;

interface Ticket {
  readonly id: string;
  readonly number: number;
}

const connectionTo = (side: Side, { clusterId, stanUrl, natsUrl }: RealServers) =>
  side === 'stan' ? { clusterId, servers: stanUrl } : { servers: natsUrl, driver: jetstream() };

/** A publisher that never stops; it is restarted once, with another driver. */
export class Publisher {
  readonly published: string[] = [];
  private client: ClientStan;
  private isStopped = false;
  private readonly loop: Promise<void>;

  constructor(
    readonly name: string,
    private readonly servers: RealServers,
  ) {
    this.client = this.connect('stan');
    this.loop = this.publishOn();
  }

  /** A rolling restart: the new process publishes before the old one ends. */
  async restart(side: Side): Promise<void> {
    const old = this.client;
    const next = this.connect(side);
    await next.connect();
    this.client = next;
    await old.close();
  }

  async stop(): Promise<void> {
    this.isStopped = true;
    await this.loop;
    await this.client.close();
  }

  private connect(side: Side): ClientStan {
    return new ClientStan({ ...connectionTo(side, this.servers), clientId: `${this.name}-${side}` });
  }

  private async publishOn(): Promise<void> {
    while (!this.isStopped) {
      const number = this.published.length + 1;
      const ticket: Ticket = { id: `${this.name}-${number}`, number };
      await this.client.emitAsync(channel, ticket);
      this.published.push(ticket.id);
      await sleep(2);
    }
  }
}

/** A service with several instances, which tracks what it has handled. */
export class Service {
  /** How often each event was handled successfully. */
  readonly handled = new Map<string, number>();
  /** The longest time without an event. */
  longestPauseMs = 0;
  private readonly troubledUntil = new Map<string, number>();
  private lastAt = performance.now();
  private apps: INestMicroservice[] = [];

  constructor(
    readonly name: string,
    private readonly instances: number,
    private readonly servers: RealServers,
  ) {}

  async start(side: Side): Promise<void> {
    const starts = Array.from({ length: this.instances }, (_, index) => this.startOne(side, `${this.name}-${index}`));
    this.apps = await Promise.all(starts);
  }

  /** Lets handlers finish; events that cannot be handled yet stay unacked. */
  async stop(): Promise<void> {
    await Promise.all(this.apps.map((app) => app.close()));
  }

  private async startOne(side: Side, clientId: string): Promise<INestMicroservice> {
    const handle = (ticket: Ticket): void => this.handle(ticket);

    @Controller()
    class Tickets {
      @StanEventPattern(channel)
      created(@Payload() ticket: Ticket): void {
        handle(ticket);
      }
    }

    @Module({ controllers: [Tickets] })
    class ServiceModule {}

    const subscription = { ...durableQueue(this.name), ackWaitMs: 2_000, maxInFlight: 256 };
    const strategy = new ServerStan({ ...connectionTo(side, this.servers), clientId, subscription });
    const app = await NestFactory.createMicroservice(ServiceModule, { strategy, logger: false });
    await app.listen();
    return app;
  }

  private handle({ id, number }: Ticket): void {
    const now = performance.now();
    this.longestPauseMs = Math.max(this.longestPauseMs, now - this.lastAt);
    this.lastAt = now;
    if (number % failEvery === 0) {
      const until = this.troubledUntil.get(id) ?? now + troubleLastsMs;
      this.troubledUntil.set(id, until);
      if (now < until) throw new RetryLaterException(until - now, 'the warehouse is unavailable');
    }
    this.handled.set(id, (this.handled.get(id) ?? 0) + 1);
  }
}
