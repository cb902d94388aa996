import { EventEmitter, once } from 'node:events';
import type { INestApplication } from '@nestjs/common';
import { Controller, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Ctx, Payload } from '@nestjs/microservices';
import type { StanContext, StanSubscriptionOptions } from 'nestjs-stan';
import {
  ClientStan,
  ServerStan,
  StanEventPattern,
  StanLag,
  StanModule,
  StanMonitoring,
  StanOutbox,
  startService,
} from 'nestjs-stan';
import { StanAdmin } from 'nestjs-stan/admin';
import { StanDashboardModule } from 'nestjs-stan/dashboard';
import { fromPg, PostgresEventStore } from 'nestjs-stan/postgres';
import { StanMetricsModule } from 'nestjs-stan/prometheus';
import pg from 'pg';
import { Registry } from 'prom-client';
import type { TestBroker } from '../brokers.js';
import { cleanUpAfterTest } from '../cleanup.js';
import { call } from '../dashboard.js';
import type { UsedPostgres } from '../postgres/use-postgres.js';
import type { TcpProxy } from '../tcp-proxy.js';
import { startTcpProxy } from '../tcp-proxy.js';

export const serviceName = 'shop';

/** Large enough that a retained event shows in bytes. */
export const filler = 'x'.repeat(20_000);

export interface Order {
  readonly id: number;
  readonly version?: number;
}

export interface Handler {
  readonly options?: StanSubscriptionOptions;
  /** Replaces `@StanEventPattern()`. */
  readonly decorator?: (subject: string) => MethodDecorator;
  readonly handle?: (order: Order, context: StanContext) => unknown;
}

/** A service with an event store, an outbox, metrics and the dashboard. Unlike other test apps, it records nothing. */
export class GrowthService {
  readonly registry = new Registry();
  app!: INestApplication;
  admin!: StanAdmin;
  /** Between the service and the broker. */
  proxy!: TcpProxy;
  private store!: PostgresEventStore<pg.PoolClient>;
  private readonly runs = new EventEmitter().setMaxListeners(0);

  constructor(readonly broker: TestBroker) {}

  get server(): ServerStan {
    return this.app.get(ServerStan);
  }

  get client(): ClientStan {
    return this.app.get(ClientStan);
  }

  /** Runs until the test ends. */
  async start(postgres: UsedPostgres, handlers: ReadonlyMap<string, Handler>, hasDashboard: boolean): Promise<void> {
    const { url, port, clusterId, driver, monitoringUrl } = this.broker;
    this.proxy = await startTcpProxy(() => port);
    // A pool that opens and closes connections would hide the library's growth.
    const pool = new pg.Pool({ connectionString: postgres.url, max: 4, idleTimeoutMillis: 0 });
    cleanUpAfterTest(() => pool.end());
    for (const client of await Promise.all(Array.from({ length: 4 }, () => pool.connect()))) client.release();
    const store = (this.store = new PostgresEventStore(fromPg(pool), { schema: postgres.schema() }));
    const admin = {
      servers: url,
      clusterId,
      stores: [store],
      timeoutMs: 30_000,
      ...(driver ? { driver } : { monitoring: monitoringUrl }),
    };
    const ofBroker = driver
      ? { driver }
      : { lag: new StanLag({ monitoring: new StanMonitoring({ url: monitoringUrl }), cacheMs: 0 }) };
    @Module({
      imports: [
        StanModule.forRoot({
          service: serviceName,
          servers: this.proxy.url,
          clusterId,
          connectTimeoutMs: 30_000,
          reconnect: { initialDelayMs: 20, maxDelayMs: 100 },
          store,
          outbox: true,
          answerRequests: true,
          ...ofBroker,
        }),
        StanMetricsModule.register({ registry: this.registry }),
        ...(hasDashboard ? [StanDashboardModule.forRoot({ auth: 'none', readOnly: false, admin })] : []),
      ],
      controllers: [...handlers].map(([subject, handler]) => this.createController(subject, handler)),
    })
    class AppModule {}
    const drop = (): void => undefined;
    this.app = await NestFactory.create(AppModule, {
      logger: { log: drop, warn: drop, error: drop },
      abortOnError: false,
    });
    this.admin = new StanAdmin(admin);
    cleanUpAfterTest(() => Promise.all([this.admin.close(), this.app.close()]));
    await startService(this.app, 0, '127.0.0.1');
  }

  /** Resolves with the sequence when the handler next starts for this id. A cron run has none. */
  async nextRun(subject: string, id?: number): Promise<number> {
    const [sequence] = (await once(this.runs, `${subject} ${String(id)}`)) as [number];
    return sequence;
  }

  /** Publishes an event, and resolves with its sequence once its handler has started `runCount` times. */
  async deliver(subject: string, id: number, runCount = 1): Promise<number> {
    const waitForRuns = async (): Promise<number> => {
      for (let run = 1; run < runCount; run += 1) await this.nextRun(subject, id);
      return this.nextRun(subject, id);
    };
    const [sequence] = await Promise.all([waitForRuns(), this.client.emitAsync(subject, { id, version: 0, filler })]);
    return sequence;
  }

  async addToOutbox(subject: string, id: number, options: { delayMs?: number; cron?: string } = {}): Promise<void> {
    await this.store.transaction((tx) =>
      this.app.get(StanOutbox).add(tx, subject, { id, filler }, { id: String(id), ...options }),
    );
  }

  /** Calls a route of the dashboard; a POST if there is a body. */
  async request<Body>(path: string, body?: object): Promise<Body> {
    const response = await call({ url: `${await this.app.getUrl()}/stan/` }, path, body && { body });
    if (response.status !== 200) throw new Error(`${path}: status ${response.status}, ${response.text}`);
    return response.body as Body;
  }

  private createController(subject: string, { options, decorator, handle }: Handler) {
    const { runs } = this;
    const Pattern = decorator?.(subject) ?? StanEventPattern(subject, options);
    @Controller()
    class Listener {
      @Pattern
      handle(@Payload() order: Order, @Ctx() context: StanContext): unknown {
        const name = `${subject} ${String(order.id)}`;
        if (runs.listenerCount(name) > 0) runs.emit(name, context.getSequence());
        return handle?.(order, context);
      }
    }
    return Listener;
  }
}
