import { createParamDecorator } from '@nestjs/common';
import type { ExecutionContext } from '@nestjs/common';
import { BaseRpcContext } from '@nestjs/microservices';
import { inspect } from 'node:util';

import { BatchRun } from '../core/batches/batch-run.js';
import type { BatchScope } from '../core/batches/batch-run.js';
import type { HandlerDelivery } from '../core/delivery/run.js';
import { hasBrand, setBrand } from '../core/errors/base.js';
import { NoTransactionError } from '../core/errors/delivery.js';
import { mergeHeaders } from '../core/payload/decoder.js';
import { findDueTime } from '../core/payload/headers.js';
import { nsPerMs } from '../core/util/clock.js';
import { retainShape } from '../core/util/kept-shapes.js';
import { takesTransactionKey } from './metadata/handler-metadata.js';

/** A symbol cannot clash with a member of a subclass, and apps log the context as JSON. @internal */
export const pendingErrorKey = Symbol('nestjs-stan.pendingError');

/**
 * The metadata of a handler's event, and `ack()` for the ack mode `'manual'`. Injected by `@Ctx()`.
 * @example
 * ```ts
 * await save(ticket, context.getSequence());
 * context.ack(); // only needed with ackMode: 'manual'
 * ```
 * @publicApi
 */
export class StanContext extends BaseRpcContext<ContextArgs> {
  static {
    setBrand(this, 'StanContext');
  }

  /** Not named `headers`, by which monitoring agents recognize an HTTP request. */
  private mergedHeaders: ReadonlyMap<string, string> | undefined = undefined;
  private readonly batchScope: BatchScope | undefined;
  /** @internal */
  [pendingErrorKey]: PendingError | undefined = undefined;
  /** Set once this run has added to a batch, or if it is a rerun. @internal */
  batchRun: BatchRun | undefined = undefined;
  /** Whether the transport is waiting for the handler's promise. @internal */
  isAwaited = false;
  /** Set once Nest has passed an error of this run to the exception filters. @internal */
  filtered: { readonly error: unknown; hasFilterFailed: boolean; readonly isCatchAll: boolean } | undefined = undefined;

  /** @internal */
  constructor(delivery: HandlerDelivery, transaction?: unknown, batchScope?: BatchScope) {
    super(transaction === undefined ? [delivery] : [delivery, transaction]);
    this.batchScope = batchScope;
  }

  /**
   * Aborts when this run should stop: it has exceeded `timeoutMs`, `drainTimeoutMs` has passed in a shutdown, an
   * interceptor has failed it, or an operator has dead-lettered the event. Pass it to `fetch()` and other calls, and call
   * `throwIfAborted()` in loops. Once a handler has read it, returning after the abort is like throwing the reason, unless
   * the handler has acked.
   */
  get signal(): AbortSignal {
    const [delivery] = this.args;
    delivery.isSignalRead = true;
    return delivery.signal;
  }

  /** The subject (STAN: channel) the event was published on. */
  getSubject(): string {
    return this.args[0].message.subject;
  }

  /** The same as `getSubject()`. Monitoring agents such as `@nestjs/observe` name an operation by it. */
  getPattern(): string {
    return this.getSubject();
  }

  /** The event's sequence number, from 1; the same in every delivery. */
  getSequence(): number {
    return this.args[0].message.sequence;
  }

  /** When the server stored the event. */
  getTimestamp(): Date {
    return new Date(this.args[0].message.timestampNs / nsPerMs);
  }

  /**
   * When the event was due, if it comes from a schedule of the outbox or from `@StanCron`, or was delayed. It is the same in
   * every delivery and in a replay.
   */
  getDueAt(): Date | undefined {
    const dueAtMs = findDueTime(this.args[0].message.headerText);
    return dueAtMs === undefined ? undefined : new Date(dueAtMs);
  }

  /** Whether the server has delivered the event before, to this handler or to another member of its queue group. */
  isRedelivered(): boolean {
    return this.args[0].message.redelivered;
  }

  /** How often the server has redelivered the event: 0 in the first delivery. A server restart resets the count. */
  getRedeliveryCount(): number {
    return this.args[0].message.redeliveryCount;
  }

  /**
   * Whether the event becomes a dead letter if this run fails, because `backoffMs` or `maxDeliveries` is used up and no
   * `retry` follows. The handler can then compensate and return. After `false` the event runs again, if need be in one
   * extra delivery, unless the failure is final. With `sparesOutages` it is false, except in a replay. It is true once an
   * operator has dead-lettered the event, and false once a shutdown has aborted the run.
   */
  isLastAttempt(): boolean {
    return this.args[0].isLastAttempt();
  }

  /**
   * The headers that the publisher set, including `id` and `key`. The `metadata` that a deserializer returns overrides
   * them. On JetStream, the NATS headers of other clients are included, with lowercased names.
   */
  getHeaders(): ReadonlyMap<string, string> {
    const [{ message, headers }] = this.args;
    this.mergedHeaders ??= mergeHeaders(message.headerText, headers);
    return this.mergedHeaders;
  }

  /** One header, or `undefined`. The name is case-insensitive. */
  getHeader(name: string): string | undefined {
    const headers = this.getHeaders();
    // The name may come from an optional setting.
    return headers.get(name) ?? (typeof name === 'string' ? headers.get(name.toLowerCase()) : undefined);
  }

  /** The id that the publisher gave the event, or `undefined`. */
  getEventId(): string | undefined {
    return this.getHeader('id');
  }

  /** The key that the publisher gave the event, or `undefined`. */
  getKey(): string | undefined {
    return this.getHeader('key');
  }

  /** The headers as an object, as Nest's own contexts return them; undefined if there are none. */
  getMetadata(): Record<string, string> | undefined {
    const headers = this.getHeaders();
    return headers.size === 0 ? undefined : Object.fromEntries(headers);
  }

  /**
   * The database transaction of a handler with the option `version` or `inbox`, as the event store's adapter provides
   * it. The handler's writes commit together with the record of the event, or not at all. Also available as
   * `@StanTransaction()`.
   * @throws NoTransactionError (STAN_NO_TRANSACTION) if the handler has neither option
   */
  getTransaction<T = unknown>(): T {
    const [, transaction] = this.args;
    if (transaction === undefined) throw new NoTransactionError(this.getSubject());
    return transaction as T;
  }

  /** A copy of the event's bytes as they were published; safe to keep or modify. */
  getRawData(): Buffer {
    // The original is a view of a network buffer of up to 64 KiB, which it would keep in memory.
    return Buffer.from(this.args[0].message.data);
  }

  /**
   * The driver's own message object; on STAN it has the methods of node-nats-streaming's `Message`. Do not ack through
   * it.
   */
  getMessage<T = unknown>(): T {
    return this.args[0].message.native as T;
  }

  /**
   * Acknowledges the event, for the ack mode `'manual'`. Never throws, and a second call has no effect. If the session has
   * closed or was lost, the ack is not sent: a warning is logged, and the server redelivers the event.
   *
   * Unless the run was aborted, it needs an explicit `ackMode`: without one, the handler takes no more events. With `inbox` or
   * `version` it does nothing, since the ack follows the commit.
   */
  ack(): void {
    this.args[0].handlerAcked();
  }

  /** Whether the event has been acked, by the handler or by the transport. */
  isSettled(): boolean {
    return this.args[0].isSettled();
  }

  /**
   * Limits what is serialized. Apps log the arguments of their handlers, and the delivery references the connection and
   * its password.
   */
  toJSON(): Record<string, unknown> {
    return {
      subject: this.getSubject(),
      sequence: this.getSequence(),
      timestamp: this.getTimestamp(),
      redeliveryCount: this.getRedeliveryCount(),
      headers: this.getMetadata(),
    };
  }

  /** @internal */
  getBatchRun(): BatchRun | undefined {
    if (this.batchScope === undefined) return undefined;
    return (this.batchRun ??= new BatchRun(this.batchScope, this.args[0], this));
  }

  /** @internal */
  [inspect.custom](): object {
    return this.toJSON();
  }
}

type ContextArgs = [delivery: HandlerDelivery, transaction?: unknown];

/**
 * An error of a run that exception filters or interceptors have received. They resolve it only with an observable that
 * completes without a value, or by calling the method again with success. A value, such as the body of an HTTP response, says
 * nothing about whether the work was done.
 * @internal
 */
export interface PendingError {
  readonly error: unknown;
  /** Set once the run has given a value after the error. */
  isReplacedByValue: boolean;
}

/** Also recognizes the contexts of other copies of this package. */
export function isStanContext(value: unknown): value is StanContext {
  return hasBrand(value, 'StanContext');
}

/** The `data` that pipes see for a `@StanTransaction()` parameter. */
export const transactionParameter = 'nestjs-stan.transaction';

const injectTransaction = createParamDecorator(
  (_: unknown, execution: ExecutionContext): unknown =>
    execution.switchToRpc().getContext<StanContext>().getTransaction(),
  [(prototype, method = '') => Reflect.defineMetadata(takesTransactionKey, true, prototype, method)],
);

/**
 * Injects the database transaction into a handler with the option `version` or `inbox`; see
 * `StanContext.getTransaction()`.
 * @publicApi
 */
export const StanTransaction: () => ParameterDecorator = injectTransaction.bind(undefined, transactionParameter);

retainShape(new StanContext({} as HandlerDelivery));
