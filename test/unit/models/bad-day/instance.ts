import { Controller } from '@nestjs/common';
import type { INestApplication, Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Ctx, Payload } from '@nestjs/microservices';
import {
  NonRetriableException,
  ServerStan,
  StanBatch,
  StanCron,
  StanModule,
  StanOutbox,
  startService,
} from 'nestjs-stan';
import type { StanContext, StanCronEvent, StanServiceOptions } from 'nestjs-stan';

import { listenerFor } from '../../../support/contract.js';
import type { Random } from '../../../support/random.js';
import { moduleOf } from '../../../support/stan-app.js';
import type { Link } from '../ordinary-day/virtual-network.js';
import { elapse } from '../ordinary-day/virtual-time.js';
import type { Database, Transaction } from './database.js';
import type { Faults, Process } from './faults.js';
import { cronIntervalMs } from './rules.js';
import type { Rules, Work } from './rules.js';

/** An instance of the service. Each subject is named after the way in which its handler writes. */
export class Instance implements Process {
  isKilled = false;
  isConnected = false;
  private readonly store;
  private app!: INestApplication;
  private outbox!: StanOutbox;
  private readonly runs = new Map<string, number>();
  private addedCount = 0;

  constructor(
    readonly name: string,
    readonly link: Link,
    private readonly day: DayContext,
    readonly replace: NonNullable<Process['replace']>,
  ) {
    this.store = day.database.connect(this);
  }

  async start(options: Partial<StanServiceOptions>): Promise<void> {
    const { name, link, store } = this;
    const imports = [
      StanModule.forRoot({ ...options, service: 'shop', clientId: name, servers: link.url, store, outbox: true }),
    ];
    const record = (line: unknown) => this.day.rules.record(`log: ${String(line).slice(0, 200)}`);
    const logger = { log: () => undefined, warn: record, error: record };
    this.app = await NestFactory.create(moduleOf({ imports, controllers: this.createControllers() }), {
      logger,
      abortOnError: false,
    });
    this.outbox = this.app.get(StanOutbox);
    this.app.get(ServerStan).status.subscribe((status) => (this.isConnected = status === 'connected'));
    await startService(this.app, { enableShutdownHooks: false });
  }

  close(): Promise<void> {
    return this.app.close();
  }

  /** What an HTTP route does: it adds events, and sometimes rolls back. Its caller ignores a failure. */
  async placeOrder(): Promise<void> {
    const { random, rules } = this.day;
    const run = (work: (tx: Transaction) => Promise<void>) =>
      this.store
        .transaction(async (tx) => {
          await work(tx);
          if (random.chance(0.2)) throw new Error('out of stock');
        })
        .catch(() => undefined);
    if (random.chance(0.7)) return run((tx) => this.addEvents(tx, random.integer(1, 4)));
    const id = this.createId();
    await run(async (tx) => {
      const delayMs = random.integer(500, 4_000);
      rules.adding(id, delayMs);
      tx.onCommit.push(() => rules.committed(id));
      await this.outbox.add(tx, 'audit', { id }, { id, delayMs });
    });
    if (random.chance(0.5)) return;
    await elapse(1_500);
    await run(async (tx) => {
      if (await this.outbox.cancel(tx, 'audit', id)) tx.onCommit.push(() => rules.cancelled(id));
    });
  }

  private async addEvents(tx: Transaction, count: number): Promise<void> {
    const { random, rules } = this.day;
    const key = random.chance(0.8) ? random.pick(['a', 'a', 'b']) : undefined;
    const events = Array.from({ length: count }, () => {
      const id = this.createId();
      rules.adding(id);
      tx.onCommit.push(() => rules.committed(id, key));
      return { subject: random.pick(['audit', 'audit', 'header']), data: { id }, options: { key } };
    });
    if (random.chance(0.5)) await this.outbox.addMany(tx, events);
    else await Promise.all(events.map(({ subject, data, options }) => this.outbox.add(tx, subject, data, options)));
  }

  private createControllers(): Type[] {
    const { rules } = this.day;
    const inbox = { id: ({ id, effect = id }: Work) => effect };
    const version = { stream: 'price', key: (work: Work) => work.key!, version: (work: Work) => work.version! };
    const write = async (items: Work[], tx: Transaction) => {
      for (const work of items) {
        tx.onCommit.push(() => rules.applied(work, true));
        await this.run(work, 2);
      }
    };
    const handle = (work: Work, context: StanContext) => write([work], context.getTransaction<Transaction>());
    const batch = new StanBatch(write, { inbox, size: 4 });

    @Controller()
    class Job {
      @StanCron('job', `*/${cronIntervalMs / 1_000} * * * * *`, { inbox: { id: 'header' } })
      run(@Payload() { dueAt }: StanCronEvent, @Ctx() context: StanContext) {
        return handle({ id: dueAt }, context);
      }
    }
    return [
      Job,
      listenerFor('inbox', { inbox }, async (work: Work, context) => {
        await this.addEvents(context.getTransaction<Transaction>(), 1);
        await handle(work, context);
      }),
      listenerFor('header', { inbox: { id: 'header' } }, handle),
      // A dead letter would leave the later versions of its key parked.
      listenerFor('version', { version, maxDeliveries: 100 }, handle),
      listenerFor('batch', {}, (work: Work, context) => batch.add(work, context)),
      listenerFor('plain', { concurrency: 2, timeoutMs: 2_000 }, async (work: Work, { signal }) => {
        await this.run(work, this.day.random.pick([20, 20, 20, 400, 2_500]));
        if (!signal.aborted && !this.isKilled) rules.applied(work, false);
        signal.throwIfAborted();
      }),
    ];
  }

  private async run({ id, flaw }: Work, ms: number): Promise<void> {
    const { faults } = this.day;
    const runs = (this.runs.get(id) ?? 0) + 1;
    this.runs.set(id, runs);
    await faults.reach('run', this);
    await elapse(ms);
    if (flaw === 'bad' || (flaw === 'flaky' && runs <= 2)) throw new Error(`${id} has failed`);
    if (flaw !== 'invalid') return;
    await faults.reach('deadLetter', this);
    throw new NonRetriableException(`${id} is invalid`);
  }

  private createId(): string {
    this.addedCount += 1;
    return `${this.name}/${this.addedCount}`;
  }
}

export interface DayContext {
  readonly random: Random;
  readonly rules: Rules;
  readonly faults: Faults;
  readonly database: Database;
}
