import { NatsRecord } from '@nestjs/microservices';
import { isObservable, Subject, takeUntil } from 'rxjs';
import type { Observable } from 'rxjs';

import type { Driver } from '../../core/driver/driver.js';
import { isError } from '../../core/errors/describe.js';
import { queueMicrotask } from '../../core/util/clock.js';
import type { SafeLogger } from '../log/log.js';
import { toHeaderList } from './request-headers.js';

/** Sends the replies to one request: every value of its handler in Nest's format, or the first one as bare JSON. */
export class ReplyStream {
  private isEnded = false;
  /** A value waits for a microtask, so that the last one and the end of its observable share a packet, as in Nest. */
  private held: Packet | undefined;
  /** The channel's `connectionLosses` at the first reply; -1 if that reply was dropped. */
  private lossesAtFirstReply: number | undefined;
  private unsubscribe: Subject<void> | undefined;
  private settle: ((failure: unknown) => void) | undefined;

  /** @param id - of Nest's packet; `undefined` for a plain client */
  constructor(
    private readonly channel: ReplyChannel,
    private readonly handlerName: string,
    private readonly replyTo: string,
    private readonly id: string | number | undefined,
  ) {}

  /** Calls the handler and sends its result. Settles after the last reply, and rejects if that was an error. */
  send(callHandler: () => unknown): Promise<void> {
    if (this.isEnded) return Promise.resolve();
    return new Promise((resolve, reject) => {
      // eslint-disable-next-line @typescript-eslint/prefer-promise-reject-errors -- Nest's filters fail with plain values
      this.settle = (failure) => (failure === undefined ? resolve() : reject(failure));
      void this.run(callHandler);
    });
  }

  /** Ends the request with an error that the caller may read. */
  reject(message: string, cause: unknown = new Error(message)): void {
    this.write({ err: { status: 'error', message }, isDisposed: true }, cause);
  }

  private async run(callHandler: () => unknown): Promise<void> {
    try {
      const result = await callHandler();
      if (!isObservable(result)) this.write({ response: result, isDisposed: true });
      else if (!this.isEnded) this.stream(result);
    } catch (error) {
      this.rejectInternal(error);
    }
  }

  private stream(values: Observable<unknown>): void {
    this.unsubscribe = new Subject();
    values.pipe(takeUntil(this.unsubscribe)).subscribe({
      next: (response) => {
        this.flush();
        this.held = { response };
        queueMicrotask(() => this.flush());
      },
      error: (error: unknown) => {
        this.flush();
        if (isForCaller(error)) this.write({ err: error, isDisposed: true }, error);
        else this.rejectInternal(error);
      },
      complete: () => this.write({ ...this.held, isDisposed: true }),
    });
  }

  private flush(): void {
    const { held } = this;
    this.held = undefined;
    if (held !== undefined) this.write(held);
  }

  private rejectInternal(error: unknown): void {
    this.channel.log.failed(this.handlerName, error);
    this.reject(internalError, error ?? undefined);
  }

  private write(packet: Packet, failure?: unknown): void {
    if (this.isEnded) return;
    const { driver, connectionLosses } = this.channel;
    const mayHaveGap = (this.lossesAtFirstReply ?? connectionLosses) !== connectionLosses;
    // While disconnected, the error would be lost like the replies.
    if (mayHaveGap && packet.err === undefined && driver.core.isUp()) {
      this.reject('The service lost its connection between two replies');
      return;
    }
    this.lossesAtFirstReply ??= driver.core.isUp() ? connectionLosses : -1;
    try {
      this.publish(packet);
    } catch (error) {
      // Not even this short reply can be sent, for example to an illegal reply subject.
      if (isInternalError(packet)) this.end(error);
      else this.rejectInternal(error);
      return;
    }
    if (packet.isDisposed === true || this.id === undefined) this.end(failure);
  }

  private publish({ response: result, err, isDisposed }: Packet): void {
    const { id, replyTo } = this;
    const record = result instanceof NatsRecord ? (result as NatsRecord<unknown, unknown>) : undefined;
    const response = record === undefined ? result : record.data;
    const plain = err === undefined ? response : { err };
    const text = JSON.stringify(id === undefined ? plain : { id, response, err, isDisposed }) as string | undefined;
    this.channel.driver.core.publish(replyTo, text ?? 'null', toHeaderList(record?.headers, replyTo, 'reply'));
  }

  private end(failure: unknown): void {
    this.isEnded = true;
    this.unsubscribe?.next();
    this.settle?.(failure);
    this.channel.onEnded(this);
  }
}

/** What the reply streams of a server share. */
export interface ReplyChannel {
  readonly driver: Pick<Driver, 'core'>;
  readonly log: SafeLogger;
  /** How often replies in transit may have been lost. */
  readonly connectionLosses: number;
  onEnded(replies: ReplyStream): void;
}

interface Packet {
  readonly response?: unknown;
  readonly err?: unknown;
  readonly isDisposed?: true;
}

const internalError = 'Internal server error';

function isInternalError({ err }: Packet): boolean {
  return (err as { readonly message?: unknown } | undefined)?.message === internalError;
}

/**
 * Exception filters fail with the plain value or the `RpcException` that the caller should get. Any other `Error` may
 * have secrets in its fields.
 */
function isForCaller(error: unknown): boolean {
  if (!isError(error)) return Boolean(error);
  // Not `instanceof`: the app may run on another copy of Nest.
  const { getError } = error as { readonly getError?: unknown };
  return typeof getError === 'function' && !isError(getError.call(error));
}
