import { createParamDecorator } from '@nestjs/common';
import type { ExecutionContext } from '@nestjs/common';
import { BaseRpcContext } from '@nestjs/microservices';
import { inspect } from 'node:util';

import { nsPerMs } from '../core/clock.js';
import { retainShape } from '../core/kept-shapes.js';
import type { HandlerDelivery } from '../core/delivery/delivery.js';
import { hasBrand, setBrand } from '../core/errors/base.js';
import { NoTransactionError } from '../core/errors/delivery.js';
import type { BatchScope } from '../core/inbox/batch-inbox.js';
import { mergeHeaders } from '../core/payload/codec.js';

/**
 * What a handler can learn about its event, and how it acks one in the ack mode `'manual'`. Injected by `@Ctx()`.
 * @publicApi
 */
export class StanContext extends BaseRpcContext<ContextArgs> {
  static {
    setBrand(this, 'StanContext');
  }

  private headers: ReadonlyMap<string, string> | undefined = undefined;
  /** @internal */
  readonly batchScope: BatchScope | undefined;

  /** @internal */
  constructor(delivery: HandlerDelivery, transaction?: unknown, batchScope?: BatchScope) {
    super(transaction === undefined ? [delivery] : [delivery, transaction]);
    this.batchScope = batchScope;
  }

  /** The subject (STAN: channel) the event was published on. */
  getSubject(): string {
    return this.args[0].message.subject;
  }

  /** The event's number on its subject, from 1; the same in every delivery. */
  getSequence(): number {
    return this.args[0].message.sequence;
  }

  /** When the server stored the event. */
  getTimestamp(): Date {
    return new Date(this.args[0].message.timestampNs / nsPerMs);
  }

  /** Whether the server has sent it before, to this handler or to another member of its queue group. */
  isRedelivered(): boolean {
    return this.args[0].message.redelivered;
  }

  /** How often the server has sent it again: 0 in the first delivery. A restarted server begins at 0 again. */
  getRedeliveryCount(): number {
    return this.args[0].message.redeliveryCount;
  }

  /**
   * What the publisher has set beside the data: headers, `id` and `key`. The `metadata` that a deserializer returns
   * goes over them. Empty if another client has published the event.
   */
  getHeaders(): ReadonlyMap<string, string> {
    const [{ message, headers }] = this.args;
    this.headers ??= mergeHeaders(message.headerText, headers);
    return this.headers;
  }

  /** One header, or `undefined`. */
  getHeader(name: string): string | undefined {
    return this.getHeaders().get(name);
  }

  /** The id that the publisher has given the event, or `undefined`. */
  getEventId(): string | undefined {
    return this.getHeader('id');
  }

  /** The key that the publisher has given the event, or `undefined`. */
  getKey(): string | undefined {
    return this.getHeader('key');
  }

  /** The headers as an object, as Nest's own contexts return them; undefined if there are none. */
  getMetadata(): Record<string, string> | undefined {
    const headers = this.getHeaders();
    return headers.size === 0 ? undefined : Object.fromEntries(headers);
  }

  /**
   * The transaction in which the event counts, with the option `version` or `inbox`: the object that the event store's
   * adapter works with. Everything that the handler writes in it is stored together with the event, or not at all. Also
   * `@StanTransaction()`.
   * @throws NoTransactionError (STAN_NO_TRANSACTION) if the handler has neither option
   */
  getTransaction<T = unknown>(): T {
    const [, transaction] = this.args;
    if (transaction === undefined) throw new NoTransactionError(this.getSubject());
    return transaction as T;
  }

  /** The event's bytes as they were published: a copy, to keep or to change. */
  getRawData(): Buffer {
    // The bytes are a view of a network buffer of up to 64 KiB, which would stay in memory with them.
    return Buffer.from(this.args[0].message.data);
  }

  /** The driver's own message object, here with the methods of node-nats-streaming's `Message`. Do not ack through it. */
  getMessage<T = unknown>(): T {
    return this.args[0].message.native as T;
  }

  /**
   * Tells the server that the event is done. For the ack mode `'manual'`; in the other modes the transport does it.
   * Never throws. A second call has no effect; a call that comes too late, or after the session has closed, only keeps the
   * event from being handled here again.
   */
  ack(): void {
    this.args[0].ack();
  }

  /** Whether it was acked, here or by the transport. */
  isSettled(): boolean {
    return this.args[0].isSettled();
  }

  /**
   * What a log shows of it. Apps log the arguments of their handlers, and the delivery leads to the connection with its
   * password.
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
  [inspect.custom](): object {
    return this.toJSON();
  }
}

/** The delivery, and the transaction in which its event counts. */
type ContextArgs = [delivery: HandlerDelivery, transaction?: unknown];

/** Of any copy of this package. */
export function isStanContext(value: unknown): value is StanContext {
  return hasBrand(value, 'StanContext');
}

/**
 * Injects the transaction in which the event counts into a handler with the option `version` or `inbox`; see
 * `StanContext.getTransaction()`.
 * @publicApi
 */
export const StanTransaction: () => ParameterDecorator = createParamDecorator(
  (_: unknown, execution: ExecutionContext): unknown =>
    execution.switchToRpc().getContext<StanContext>().getTransaction(),
);

retainShape(new StanContext({} as HandlerDelivery));
