import type { Writable } from 'node:stream';

import type { NewOutboxEvent } from '../../../core/store/outbox-store.js';
import { nextTick } from '../../../core/util/clock.js';
import { toDatabaseError } from '../database-error.js';
import { toStatementError } from './lost-statements.js';
import { toEventRow, toWriteStatement } from './outbox-writes.js';
import type { DeferredEvents } from './outbox-writes.js';
import { getStatementText, respondWith } from './query-arguments.js';
import { toQuery } from '../statement-names.js';
import type { Statement } from '../statement-names.js';

/**
 * A transaction on a pg client with the option `pipeline`. It saves the round trips of BEGIN and of the outbox.
 *
 * The work starts before the reply to BEGIN. A statement that follows a failed BEGIN would autocommit, so only one with the
 * condition {@link hasBegun} is sent that early.
 * Deferred events are written with the COMMIT, or else just before the next statement, so savepoints and reads work as usual.
 */
export class PipelinedTransaction {
  private state: 'beginning' | 'holdingBack' | 'begun' = 'beginning';
  private readonly begun: Promise<void>;
  /** Statements that are not known to have succeeded. */
  private unconfirmed = 0;
  private isDeferring = true;
  private deferred: DeferredEvents | undefined;
  private deferredBytes = 0;
  /** Set once the deferred events have been sent. */
  private flushed: Promise<unknown> | undefined;

  /** @param sendNow - takes the arguments of pg's `query()`, and bypasses this class */
  private constructor(
    private readonly client: PipelineClient,
    readonly pool: object,
    private readonly sendNow: (args: unknown[]) => unknown,
    beginArgs: unknown[],
  ) {
    // The first statement of the work follows a few promises later.
    nextTick(cork(client));
    // Two queries, because pg-native pipelines only single statements.
    const replies = [sendNow(beginArgs), sendNow([`SET LOCAL ${marker} = 'on'`])];
    this.begun = Promise.all(replies).then(() => void (this.state = 'begun'));
    this.begun.catch(() => undefined);
  }

  /** Whether {@link begin} can take this statement. */
  static canBegin(client: PipelineClient, statement: unknown): boolean {
    return client.pipeline === true && plainBeginPattern.test(getStatementText(statement));
  }

  /** Sends a library's BEGIN, and responds at once, since no library starts the work before that. */
  static begin(client: PipelineClient, pool: object, sendNow: (args: unknown[]) => unknown, args: unknown[]): unknown {
    return respondWith(args, (plain) => {
      transactions.set(client, new PipelinedTransaction(client, pool, sendNow, plain));
      return Promise.resolve({ command: begin, rowCount: null, rows: [], fields: [] });
    });
  }

  /** Whether a statement with {@link hasBegun} can travel with the BEGIN. After another one, the marker may have been reset. */
  get isBeginning(): boolean {
    return this.state === 'beginning';
  }

  /** The client's next statements go straight to the server. */
  end(): void {
    this.isDeferring = false;
    transactions.delete(this.client);
  }

  /** Keeps events for later, if the work cannot have ended the transaction. Once this has returned false, it always does. */
  defer(outbox: DeferredEvents['outbox'], events: readonly NewOutboxEvent[]): boolean {
    for (const { headerText, payload } of events) this.deferredBytes += headerText.length + payload.length;
    const isOpen = this.state === 'beginning' || this.client.getTransactionStatus?.() === 'T';
    const isSuited = this.deferredBytes <= maxDeferredBytes && events.every(({ dueAtMs }) => dueAtMs === undefined);
    this.isDeferring &&= isOpen && this.unconfirmed === 0 && isSuited && outbox === (this.deferred?.outbox ?? outbox);
    if (this.isDeferring)
      for (const event of events) (this.deferred ??= { outbox, rows: [] }).rows.push(toEventRow(event));
    return this.isDeferring;
  }

  /** @param args - the library's COMMIT */
  async commit(args: unknown[]): Promise<unknown> {
    this.end();
    // Statements that were held back must precede the COMMIT.
    if (this.state !== 'begun')
      await this.begun.catch((error: unknown) => Promise.reject(toDatabaseError(error, begin)));
    // The work may have caught this error, but was told earlier that its events were stored.
    if (this.flushed !== undefined) await this.flushed;
    const last =
      this.flushed === undefined && this.deferred !== undefined && toWriteStatement(this.deferred, 'atCommit');
    // The write takes locks, and a deferred foreign key must not wait for a row while they are held.
    const { writes, committed } = inOneWrite(this.client, () => ({
      writes: last === false ? [] : [this.sendNow(['SET CONSTRAINTS ALL IMMEDIATE']), this.write(last)],
      committed: this.sendNow(args),
    }));
    // A ROLLBACK must not be pipelined behind the COMMIT, after which a pooler gives the connection to another client.
    for (const outcome of await Promise.allSettled([...writes, committed]))
      if (outcome.status === 'rejected') throw outcome.reason;
    this.deferred?.outbox.onCommit();
    return committed;
  }

  async rollBack(): Promise<unknown> {
    // Otherwise a statement after the rollback would write the deferred events, and autocommit.
    this.end();
    // Statements that were held back must precede the ROLLBACK.
    await this.begun.catch(() => undefined);
    return this.sendNow(['ROLLBACK']);
  }

  /** Takes the arguments of pg's `query()`, and returns the same. */
  send(args: unknown[]): unknown {
    const { deferred } = this;
    if (deferred === undefined || this.flushed !== undefined) return this.query(args);
    this.isDeferring = false;
    return inOneWrite(this.client, () => {
      this.flushed = this.write(toWriteStatement(deferred, 'now'));
      this.flushed.catch(() => undefined);
      return this.query(args, this.flushed);
    });
  }

  private write(statement: Statement): Promise<unknown> {
    const args = toQuery(...statement, this.deferred?.outbox.prepares === true);
    return (this.query(args) as Promise<unknown>).catch((error: unknown) => {
      throw toStatementError(error, statement[0], this.client);
    });
  }

  /** @param previous - a statement that this one needs, and whose error replaces its outcome */
  private query(args: unknown[], previous: unknown = this.state === 'begun' ? undefined : this.begun): unknown {
    const send = (): unknown => this.sendNow(args);
    const callback = args.find((arg) => typeof arg === 'function') as ((error: unknown) => void) | undefined;
    if (this.state === 'beginning' && !getStatementText(args[0]).includes(hasBegun)) this.state = 'holdingBack';
    this.unconfirmed += 1;
    const sent = this.state === 'holdingBack' ? this.begun.then(send, callback) : send();
    if (!(sent instanceof Promise) || callback !== undefined) return sent;
    return (previous === undefined ? sent : sent.finally(() => previous)).then((result: unknown) => {
      if (result !== undefined) this.unconfirmed -= 1;
      return result;
    });
  }
}

/** Sends the statements that `send` starts synchronously in one socket write. pg would make one for each. */
function inOneWrite<T>(client: PipelineClient, send: () => T): T {
  const uncork = cork(client);
  try {
    return send();
  } finally {
    uncork();
  }
}

function cork({ connection }: PipelineClient): () => void {
  connection?.stream?.cork?.();
  return () => connection?.stream?.uncork?.();
}

/** The open transaction of a pg client, if it is pipelined. */
export function findPipeline(client: unknown): PipelinedTransaction | undefined {
  return transactions.get(client as object);
}

const transactions = new WeakMap<object, PipelinedTransaction>();

/** Without a second statement, whose result the library may need. */
const plainBeginPattern = /^\s*(begin|start\s+transaction)\b[\w\s,]*;?$/i;

const begin = 'BEGIN';

/** A transaction with more writes its events as they come. */
const maxDeferredBytes = 2_000_000;

const marker = 'nestjs_stan.begun';

/** An SQL condition that holds only inside a pipelined transaction. */
export const hasBegun = `current_setting('${marker}', true) = 'on'`;

export interface PipelineClient {
  readonly pipeline?: boolean;
  /** pg-native has no stream, and a custom one may lack some methods. */
  readonly connection?: { readonly stream?: Pick<Writable, 'destroy'> & Partial<Writable> };
  /** Missing in older versions of pg. */
  getTransactionStatus?(): unknown;
}
