import type { ServerStan, StanServerOptions, StanSubscriptionOptions } from 'nestjs-stan';
import { durableQueue } from 'nestjs-stan';
import { PostgresEventStore, fromPg } from 'nestjs-stan/postgres';
import type { PostgresEventStoreOptions, StanSql } from 'nestjs-stan/postgres';
import type pg from 'pg';
import { createDeadLetter, replaySubject } from '../../lib/core/dead-letters/dead-letter.js';
import type { Contract, Handle } from './contract.js';
import { listenerFor } from './contract.js';
import { fresh } from './fresh.js';
import type { UsedPostgres } from './postgres/use-postgres.js';
import type { StanApp } from './stan-app.js';

/** A source from which events reach their handler. */
export interface Source {
  /** Completes "an event that …". */
  readonly title: string;
  /** The version that its events have. */
  readonly version: number;
  /** Sets up the events, and returns a function that triggers their delivery in order. */
  prepare(fixture: SourceFixture, events: readonly SourceEvent[]): Promise<() => Promise<void>>;
}

export interface SourceEvent {
  readonly id: string;
  readonly version: number;
  readonly lane: string;
}

export const sources: readonly Source[] = [
  {
    title: 'the server delivers',
    version: 0,
    prepare: async (fixture, events) => () => fixture.emitAll(fixture.subject, events),
  },
  {
    title: 'was parked until its predecessor was applied',
    version: 1,
    prepare: async (fixture, events) => {
      await fixture.emitAll(fixture.subject, events);
      await fixture.untilParked(events.length);
      const predecessors = events.map((event) => ({ ...event, version: 0 }));
      return () => fixture.emitAll(fixture.predecessors, predecessors);
    },
  },
  {
    title: 'is replayed from the dead letters',
    version: 0,
    prepare: async (fixture, events) => {
      const deadLetters = events.map((event, index) => fixture.buildDeadLetter(event, index + 1));
      return () => fixture.emitAll(replaySubject(fixture.dead), deadLetters);
    },
  },
];

/**
 * A service with a Postgres event store, the handler under test, and a handler for the predecessors of parked events.
 */
export class SourceFixture {
  readonly subject = fresh('ticket-updated');
  readonly predecessors = fresh('ticket-created');
  readonly dead = fresh('dead');
  /** The outcomes that the servers have reported for the handler under test. */
  readonly reported = { failures: [] as unknown[], undecodable: [] as unknown[], deadLetters: [] as unknown[] };
  /** While true, the event store fails before the handler under test can begin. */
  isStoreDown = false;
  /** While true, the events of the handler under test cannot be decoded. */
  areBytesBad = false;
  readonly service = fresh('orders');
  private readonly store: PostgresEventStore<pg.PoolClient>;

  constructor(
    private readonly t: Contract,
    private readonly source: Source,
    postgres: UsedPostgres,
  ) {
    const isDown = (version: number): boolean => this.isStoreDown && version === source.version;
    this.store = new StoreThatFails(fromPg<pg.PoolClient>(postgres.pool), isDown, {
      schema: postgres.schema(),
      sweepMs: 100,
    });
  }

  /** Starts the service; `handle` is the handler under test. */
  async start(
    options: StanSubscriptionOptions,
    handle: Handle,
    decorators: readonly MethodDecorator[] = [],
    server: Partial<StanServerOptions> = {},
  ): Promise<StanApp> {
    const { id: key, version } = {
      id: (event: SourceEvent) => event.id,
      version: (event: SourceEvent) => event.version,
    };
    const shared = { ackWaitMs: 2_000, version: { stream: 'ticket', key, version, waitMs: 0 } };
    const deserializer = {
      deserialize: (bytes: Buffer) => {
        const event = JSON.parse(bytes.toString()) as SourceEvent;
        if (this.areBytesBad && event.version === this.source.version) throw new Error('no schema has this number');
        return event;
      },
    };
    return this.t.app({
      controllers: [
        listenerFor(this.subject, { ...shared, deadLetter: { subject: this.dead }, ...options }, handle, decorators),
        listenerFor(this.predecessors, shared, () => undefined),
      ],
      server: { deserializer, store: () => this.store, subscription: durableQueue(this.service), ...server },
      onServer: (created) => this.listenTo(created),
    });
  }

  /** Delivers one event per id to the handler under test. The first character of an id is its lane. */
  async send(...ids: readonly string[]): Promise<void> {
    const come = await this.prepare(...ids);
    await come();
  }

  /** Like `send()`, but the events are delivered when the returned function is called. */
  prepare(...ids: readonly string[]): Promise<() => Promise<void>> {
    const { version } = this.source;
    return this.source.prepare(
      this,
      ids.map((id) => ({ id, version, lane: id.slice(0, 1) })),
    );
  }

  /** How many events wait for the handler under test. */
  waiting(server: ServerStan): number | undefined {
    return server.load().find(({ subject }) => subject === this.subject)?.waiting;
  }

  async emitAll(subject: string, values: readonly unknown[]): Promise<void> {
    const client = await this.t.client();
    for (const value of values) await client.emitAsync(subject, value);
  }

  async untilParked(count: number): Promise<void> {
    await this.t.eventually(async () => (await this.store.listParked(this.service, { limit: 100 })).length === count);
  }

  buildDeadLetter(event: SourceEvent, sequence: number): unknown {
    const data = Buffer.from(JSON.stringify(event));
    const stored = { subject: this.subject, sequence, timestampNs: 1.7e18 + sequence * 1e9, headerText: '', data };
    const message = { ...stored, redelivered: false, redeliveryCount: 0, native: undefined };
    const facts = { handler: 'Listener.handle', service: this.service, clientId: 'orders-1', deliveries: 1 };
    return createDeadLetter(message, { ...facts, error: new Error('the first time') });
  }

  private listenTo(server: ServerStan): void {
    const note = (list: unknown[]) => (event: { readonly subject: string; readonly error: unknown }) => {
      if (event.subject === this.subject) list.push(event.error);
    };
    server.on('handlerError', note(this.reported.failures));
    server.on('undecodable', note(this.reported.undecodable));
    server.on('deadLettered', note(this.reported.deadLetters));
  }
}

class StoreThatFails extends PostgresEventStore<pg.PoolClient> {
  constructor(
    sql: StanSql<pg.PoolClient>,
    private readonly isDown: (version: number) => boolean,
    options: PostgresEventStoreOptions,
  ) {
    super(sql, options);
  }

  override advance(
    ...[tx, entity]: Parameters<PostgresEventStore<pg.PoolClient>['advance']>
  ): ReturnType<PostgresEventStore<pg.PoolClient>['advance']> {
    if (this.isDown(entity.version)) return Promise.reject(new Error('connect ECONNREFUSED'));
    return super.advance(tx, entity);
  }
}
