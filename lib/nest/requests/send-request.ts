import { NatsRecord } from '@nestjs/microservices';
import { AsyncResource } from 'node:async_hooks';
import { Observable } from 'rxjs';
import type { Observer } from 'rxjs';

import type { HeaderList } from '../../core/driver/core-nats.js';
import type { GuardedTelemetry } from '../../core/observe/telemetry.js';
import { assertKnownOptions, readKnownOptions } from '../../core/options/read-options.js';
import { ExpectDurationMs } from '../../core/options/rules.js';
import type { RequestClient } from './request-client.js';
import { toHeaderList, toHeaderMap } from './request-headers.js';
import { toRequestSubject } from './request-subject.js';

/** `ClientStan.send()`: each subscription validates and sends the request, and gets the replies in its own async context. */
export function sendRequest(sender: RequestSender, pattern: unknown, input: unknown, options?: StanSendOptions) {
  return new Observable<unknown>((subscriber) => {
    const subject = toRequestSubject(pattern);
    const timeoutMs = readTimeoutMs(options) ?? sender.timeoutMs;
    const record = input instanceof NatsRecord ? (input as NatsRecord<unknown, unknown>) : undefined;
    const data = record === undefined ? input : record.data;
    const given = toHeaderList(record?.headers, subject, 'request');
    const headers = addMissing(given, toHeaderList(sender.getMetadata(pattern, input), subject, 'request'));
    const scope = new AsyncResource('StanRequest');
    const observer: Observer<unknown> = {
      next: (value) => scope.runInAsyncScope(() => subscriber.next(value)),
      error: (error) => scope.runInAsyncScope(() => subscriber.error(error)),
      complete: () => scope.runInAsyncScope(() => subscriber.complete()),
    };
    const request = { subject, pattern, data, headers, timeoutMs };
    const { telemetry } = sender;
    if (telemetry === undefined) return sender.openClient().send(request, observer);

    const carrier = toHeaderMap(headers);
    const run = (): Promise<void> =>
      new Promise((resolve, reject) => {
        const traced = { ...request, headers: addMissing(headers, toHeaderList(carrier, subject, 'request')) };
        subscriber.add(sender.openClient().send(traced, { ...observer, error: reject }));
        // Also ends the span if the caller unsubscribes, as `firstValueFrom()` does.
        subscriber.add(() => resolve());
      });
    telemetry.request({ role: 'client', subject }, carrier, run).catch(observer.error);
    return undefined;
  });
}

/**
 * The options of one request.
 * @throws InvalidOptionError (STAN_INVALID_OPTION) for an illegal value
 * @publicApi
 */
export class StanSendOptions {
  /**
   * Replaces the client's `requestTimeoutMs` for this request.
   * Unit: milliseconds, from 1.
   */
  @ExpectDurationMs({ min: 1 })
  readonly timeoutMs?: number;
}

/** What a request needs of its `ClientStan`. */
export interface RequestSender {
  readonly timeoutMs: number;
  readonly telemetry: GuardedTelemetry | undefined;
  /** The metadata from Nest's dispatch hook, if any. */
  getMetadata(pattern: unknown, data: unknown): unknown;
  /** @throws StanClosedError (STAN_CLOSED) */
  openClient(): RequestClient;
}

function readTimeoutMs(options: StanSendOptions | undefined): number | undefined {
  if (options === undefined) return undefined;
  const location = { owner: 'send()' };
  assertKnownOptions([StanSendOptions], options, location);
  return readKnownOptions(StanSendOptions, options, location).timeoutMs;
}

function addMissing(headers: HeaderList, others: HeaderList): HeaderList {
  if (others.length === 0) return headers;
  const names = toHeaderMap(headers);
  return [...headers, ...others.filter(([name]) => !names.has(name.toLowerCase()))];
}
