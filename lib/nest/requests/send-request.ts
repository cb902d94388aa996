import { NatsRecord } from '@nestjs/microservices';
import { AsyncResource } from 'node:async_hooks';
import { defaultIfEmpty, identity, Observable } from 'rxjs';
import type { Observer, TeardownLogic } from 'rxjs';

import type { HeaderList } from '../../core/driver/core-nats.js';
import type { RequestListener, RequestOutcome } from '../../core/observe/metrics-hooks.js';
import type { GuardedTelemetry } from '../../core/observe/telemetry.js';
import { assertKnownOptions, readKnownOptions } from '../../core/options/read-options.js';
import { ExpectDurationMs, ExpectObject } from '../../core/options/rules.js';
import type { RequestAttributes } from '../../core/options/server-and-client.js';
import type { StanHeaders } from '../../core/payload/headers.js';
import type { RequestRules } from '../../core/payload/request-rules.js';
import { systemClock } from '../../core/util/clock.js';
import type { OutgoingRequest, RequestClient } from './request-client.js';
import { classifyRequestError } from './request-failure.js';
import { toHeaderList, toHeaderMap } from './request-headers.js';
import { toRequestSubject } from './request-subject.js';
import { checkEach } from './request-validation.js';

/** Each subscription validates and sends the request, and gets the replies in its own async context. */
export function sendRequest(sender: RequestSender, call: RequestCall): Observable<unknown> {
  return new Observable((subscriber) => {
    const request = toOutgoingRequest(sender, call);
    const { subject, headers } = request;
    const scope = new AsyncResource('StanRequest');
    const startedAtMs = systemClock.nowMs();
    let hasReply = false;
    const run = (sent: OutgoingRequest): Promise<void> =>
      new Promise((resolve, reject) => {
        const observer: Observer<unknown> = {
          next: (value) => {
            hasReply = true;
            scope.runInAsyncScope(() => subscriber.next(value));
          },
          error: reject,
          complete: () => {
            hasReply = true;
            scope.runInAsyncScope(() => subscriber.complete());
          },
        };
        subscriber.add(exchange(sender.openClient(), sent, observer));
        // Runs after the last reply, or when the caller unsubscribes, as `firstValueFrom()` does.
        subscriber.add(() => resolve());
      });
    const runTraced = (telemetry: GuardedTelemetry): Promise<void> => {
      const carrier = toHeaderMap(headers);
      return telemetry.request({ ...sender.attributes, role: 'client', subject }, carrier, async () =>
        run({ ...request, headers: addMissing(headers, toHeaderList(carrier, subject, 'request')) }),
      );
    };
    // Every request with legal arguments ends here, once: this promise rejects with the error that the caller gets.
    const outcome = sender.telemetry === undefined ? run(request) : runTraced(sender.telemetry);
    const report = (result: RequestOutcome): void => {
      for (const listener of sender.listeners)
        listener({ role: 'client', subject, outcome: result, tookMs: systemClock.nowMs() - startedAtMs });
    };
    outcome.then(
      () => report(hasReply ? 'succeeded' : 'cancelled'),
      (error: unknown) => {
        report(classifyRequestError(error));
        scope.runInAsyncScope(() => subscriber.error(error));
      },
    );
  });
}

/** Sends a request, and with a contract validates its replies. */
function exchange(client: RequestClient, request: OutgoingRequest, observer: Observer<unknown>): TeardownLogic {
  const { rules, isStream } = request;
  if (rules === undefined) return client.send(request, observer);
  return new Observable((replies) => client.send(request, replies))
    .pipe(
      // A promise always has a value, so its schema must allow a missing one.
      isStream ? identity : defaultIfEmpty(undefined),
      checkEach((reply) => rules.check('reply', reply)),
    )
    .subscribe(observer);
}

/** The arguments of `send()` or `sendAsync()`. */
interface RequestCall extends Pick<OutgoingRequest, 'pattern' | 'data' | 'isStream'> {
  readonly options: StanSendOptions | undefined;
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
  /**
   * Headers for the handler's `getHeader()`. Limits: names of printable ASCII without spaces and colons, and values of
   * one line.
   * @throws InvalidHeadersError (STAN_INVALID_HEADERS)
   */
  @ExpectObject()
  readonly headers?: StanHeaders | undefined;
}

/** What a request needs of its `ClientStan`. */
export interface RequestSender {
  readonly timeoutMs: number;
  readonly contracts: ReadonlyMap<string, RequestRules>;
  readonly telemetry: GuardedTelemetry | undefined;
  readonly attributes: Pick<RequestAttributes, 'clientId' | 'serverAddress' | 'serverPort'>;
  readonly listeners: ReadonlySet<RequestListener>;
  /** The metadata from Nest's dispatch hook, if any. */
  getMetadata(pattern: unknown, data: unknown): unknown;
  /** @throws StanClosedError (STAN_CLOSED) */
  openClient(): RequestClient;
}

/** @throws InvalidSubjectError, InvalidOptionError, InvalidHeadersError */
function toOutgoingRequest(sender: RequestSender, { pattern, data, options, isStream }: RequestCall): OutgoingRequest {
  const subject = toRequestSubject(pattern);
  const { timeoutMs = sender.timeoutMs, headers: given } = readOptions(options, isStream ? 'send()' : 'sendAsync()');
  const record = data instanceof NatsRecord ? (data as NatsRecord<unknown, unknown>) : undefined;
  const headers = [given, record?.headers, sender.getMetadata(pattern, data)]
    .map((source) => toHeaderList(source, subject, 'request'))
    .reduce(addMissing);
  const rules = sender.contracts.get(subject);
  return { subject, pattern, data: record === undefined ? data : record.data, headers, timeoutMs, isStream, rules };
}

function readOptions(options: StanSendOptions | undefined, owner: string): StanSendOptions {
  if (options === undefined) return {};
  assertKnownOptions([StanSendOptions], options, { owner });
  return readKnownOptions(StanSendOptions, options, { owner });
}

function addMissing(headers: HeaderList, others: HeaderList): HeaderList {
  if (others.length === 0) return headers;
  const names = toHeaderMap(headers);
  return [...headers, ...others.filter(([name]) => !names.has(name.toLowerCase()))];
}
