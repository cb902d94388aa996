import type { Attributes, Counter, Histogram, MeterProvider } from '@opentelemetry/api';

import { PublishRefusedError, PublishTimeoutError } from '../../core/errors/publish.js';
import type { MetricsHooks } from '../../core/observe/metrics-hooks.js';
import type {
  HandleAttributes,
  HandleOutcome,
  PublishAttributes,
  RequestAttributes,
  StanTelemetry,
} from '../../core/options/server-and-client.js';
import { systemClock } from '../../core/util/clock.js';
import { BoundedSubjects } from '../bounded-subjects.js';
import { countRequests, requestDescriptions } from '../request-series.js';
import { errorType, handleAttributes, publishAttributes } from './event-attributes.js';
import { onSettled } from './event-tracing.js';
import { observeState } from './state-metrics.js';

/** Wraps the tracing, and adds the messaging metrics of the semantic conventions. */
export class EventMetrics implements StanTelemetry {
  readonly metricsHooks: MetricsHooks;
  private readonly operationDuration: Histogram;
  private readonly sent: Counter;
  private readonly consumed: Counter;
  private readonly processDuration: Histogram;
  private readonly subjects = new BoundedSubjects();
  /** The attributes of each run that is not settled yet. */
  private readonly runs = new WeakMap<HandleAttributes, Attributes>();

  constructor(
    private readonly tracing: StanTelemetry,
    provider: MeterProvider,
  ) {
    const meter = provider.getMeter('nestjs-stan');
    const duration = { unit: 's', advice: { explicitBucketBoundaries } };
    this.operationDuration = meter.createHistogram('messaging.client.operation.duration', {
      description: 'Duration of a publish, until the server has stored the event.',
      ...duration,
    });
    this.sent = meter.createCounter('messaging.client.sent.messages', {
      description: 'Events that were sent to the server.',
      unit: '{message}',
    });
    this.consumed = meter.createCounter('messaging.client.consumed.messages', {
      description: 'Deliveries that were passed to a handler.',
      unit: '{message}',
    });
    this.processDuration = meter.createHistogram('messaging.process.duration', {
      description: 'Duration of a run of a handler.',
      ...duration,
    });
    const onRequest = countRequests(
      meter.createCounter('stan.requests', { description: `${requestDescriptions.count}.`, unit: '{request}' }),
      meter.createHistogram('stan.request.duration', { description: `${requestDescriptions.duration}.`, ...duration }),
    );
    this.metricsHooks = { stateSources: new Set(), onRequest };
    observeState(meter, this.metricsHooks.stateSources);
  }

  publish<T>(info: PublishAttributes, headers: Map<string, string>, run: () => T): T {
    const startedAt = systemClock.nowMs();
    const counted = (): T =>
      onSettled(run, (failure) => {
        const attributes = withError(publishAttributes(info, this.subjects.toLabel(info.subject)), failure);
        this.operationDuration.record(secondsSince(startedAt), attributes);
        if (failure === undefined || wasSent(failure.error)) this.sent.add(1, attributes);
      });
    return this.tracing.publish(info, headers, counted);
  }

  inject(headers: Map<string, string>): void {
    this.tracing.inject?.(headers);
  }

  handle<T>(info: HandleAttributes, headers: ReadonlyMap<string, string>, run: () => T): T {
    const startedAt = systemClock.nowMs();
    const counted = (): T =>
      onSettled(run, (failure) => {
        const attributes = withError(handleAttributes(info), failure);
        this.processDuration.record(secondsSince(startedAt), attributes);
        this.runs.set(info, attributes);
      });
    return this.tracing.handle(info, headers, counted);
  }

  request<T>(attributes: RequestAttributes, headers: Map<string, string>, run: () => T): T {
    return this.tracing.request === undefined ? run() : this.tracing.request(attributes, headers, run);
  }

  settled(info: HandleAttributes, outcome: HandleOutcome): void {
    this.tracing.settled?.(info, outcome);
    // After `retry` the same delivery runs again, and the conventions count deliveries.
    if (outcome !== 'retry') this.consumed.add(1, this.runs.get(info) ?? handleAttributes(info));
  }
}

function withError(attributes: Attributes, failure: { readonly error: unknown } | undefined): Attributes {
  return failure === undefined ? attributes : { ...attributes, 'error.type': errorType(failure.error) };
}

function secondsSince(startedAt: number): number {
  return (systemClock.nowMs() - startedAt) / 1_000;
}

/** The buckets that the conventions recommend for durations in seconds. */
const explicitBucketBoundaries = [0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1, 2.5, 5, 7.5, 10];

/** The conventions do not count a message that never left the process. */
function wasSent(error: unknown): boolean {
  if (error instanceof PublishTimeoutError) return error.attempts > 0;
  if (error instanceof PublishRefusedError) return true;
  return (error as { readonly mayBeStored?: boolean } | undefined)?.mayBeStored === true;
}
