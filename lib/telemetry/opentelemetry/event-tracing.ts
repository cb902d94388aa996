import {
  ROOT_CONTEXT,
  SpanKind,
  SpanStatusCode,
  context,
  isSpanContextValid,
  propagation,
  trace,
} from '@opentelemetry/api';
import type {
  Attributes,
  Context,
  MeterProvider,
  Span,
  SpanOptions,
  TextMapGetter,
  TextMapPropagator,
  TextMapSetter,
  Tracer,
  TracerProvider,
} from '@opentelemetry/api';

import { isDeclaredError } from '../../core/errors/declared-error.js';
import { describeError } from '../../core/errors/describe.js';
import type {
  HandleAttributes,
  HandleOutcome,
  PublishAttributes,
  RequestAttributes,
  StanTelemetry,
} from '../../core/options/server-and-client.js';
import { isPromise } from '../../core/util/is-promise.js';
import { errorType, handleAttributes, publishAttributes, requestAttributes } from './event-attributes.js';

/** Spans around publishes, runs of handlers and requests. */
export class EventTracing implements StanTelemetry {
  private readonly provider: TracerProvider | undefined;
  private readonly propagator: NonNullable<OpenTelemetryOptions['propagator']>;
  private readonly asParent: boolean;
  private readonly runs = new WeakMap<HandleAttributes, OpenRun>();

  constructor({ tracerProvider, propagator = propagation, link = 'parent' }: OpenTelemetryOptions) {
    this.provider = tracerProvider;
    this.propagator = propagator;
    this.asParent = link === 'parent';
  }

  publish<T>(info: PublishAttributes, headers: Map<string, string>, run: () => T): T {
    // The trace context in the event's headers, such as that of the request that added it to the outbox.
    const given = trace.getSpanContext(this.propagator.extract(ROOT_CONTEXT, headers, headerGetter));
    const parent =
      given === undefined ? context.active() : this.propagator.extract(context.active(), headers, headerGetter);
    const details = { kind: SpanKind.PRODUCER, attributes: this.publishDetails(info) };
    const span = this.tracer().startSpan(
      `publish ${info.subject}`,
      given === undefined ? details : { ...details, links: [{ context: given }] },
      parent,
    );
    const own = trace.setSpan(parent, span);
    // The conventions forbid changing a context that the application has set.
    if (given === undefined) this.propagator.inject(own, headers, headerSetter);
    else this.propagator.inject(parent, headers, headerAdder);
    return onSettled(
      () => context.with(own, run),
      (error) => {
        if (info.bytes !== undefined) span.setAttribute('messaging.message.body.size', info.bytes);
        recordFailure(span, error);
        span.end();
      },
    );
  }

  inject(headers: Map<string, string>): void {
    const given = trace.getSpanContext(this.propagator.extract(ROOT_CONTEXT, headers, headerGetter));
    // A trace that the app has put into the headers takes precedence.
    if (given === undefined) this.propagator.inject(context.active(), headers, headerAdder);
  }

  handle<T>(info: HandleAttributes, headers: ReadonlyMap<string, string>, run: () => T): T {
    // The active context belongs to the socket read, so it is not used.
    const remote = this.propagator.extract(ROOT_CONTEXT, headers, headerGetter);
    const { parent, options } = this.resolveParent(remote);
    const details = { kind: SpanKind.CONSUMER, attributes: this.handleDetails(info), ...options };
    const span = this.tracer().startSpan(`process ${info.pattern ?? info.subject}`, details, parent);
    const { traceId } = span.spanContext();
    if (isSpanContextValid(span.spanContext())) info.traceId = traceId;
    const open: OpenRun = { span, endedAt: undefined };
    this.runs.set(info, open);
    return onSettled(
      () => context.with(trace.setSpan(parent, span), run),
      (error) => {
        // OpenTelemetry interprets a `performance` time relative to its origin, so the injected clock cannot be used.
        open.endedAt = performance.now();
        recordFailure(span, error);
      },
    );
  }

  settled(info: HandleAttributes, outcome: HandleOutcome): void {
    const open = this.runs.get(info);
    if (open === undefined) return;
    this.runs.delete(info);
    if (outcome === 'deadLettered') open.span.addEvent('dead_lettered', open.endedAt);
    open.span.end(open.endedAt);
  }

  request<T>(request: RequestAttributes, headers: Map<string, string>, run: () => T): T {
    const { role, subject, pattern = subject } = request;
    const isClient = role === 'client';
    const parent = isClient ? context.active() : this.propagator.extract(ROOT_CONTEXT, headers, headerGetter);
    const operation = isClient ? 'send' : 'process';
    const attributes = requestAttributes(request);
    const kind = isClient ? SpanKind.CLIENT : SpanKind.SERVER;
    const span = this.tracer().startSpan(`${operation} ${pattern}`, { kind, attributes }, parent);
    const own = trace.setSpan(parent, span);
    if (isClient) this.propagator.inject(own, headers, headerAdder);
    return onSettled(
      () => context.with(own, run),
      (failure) => {
        // In a service, a declared error gets here only if it is another subject's, which is a failure.
        if (isClient && isDeclaredError(failure?.error))
          span.setAttribute('messaging.nats.error_code', failure.error.code);
        else recordFailure(span, failure);
        span.end();
      },
    );
  }

  private tracer(): Tracer {
    // Not cached, since an application may register its SDK later.
    return (this.provider ?? trace).getTracer('nestjs-stan');
  }

  private resolveParent(remote: Context): { parent: Context; options: Pick<SpanOptions, 'links'> } {
    const publisher = trace.getSpanContext(remote);
    if (this.asParent || publisher === undefined) return { parent: remote, options: {} };
    return { parent: trace.deleteSpan(remote), options: { links: [{ context: publisher }] } };
  }

  private publishDetails(info: PublishAttributes): Attributes {
    const eventId = info.headers.get('id');
    return {
      ...publishAttributes(info, info.subject),
      'messaging.client.id': info.clientId,
      ...(eventId !== undefined && { 'messaging.message.id': eventId }),
    };
  }

  private handleDetails(info: HandleAttributes): Attributes {
    const { subject, sequence, headers, clientId, bytes, deliveries, handler } = info;
    const own = `messaging.${info.messagingSystem}`;
    return {
      ...handleAttributes(info),
      'messaging.destination.name': subject,
      'messaging.client.id': clientId,
      'messaging.message.id': headers.get('id') ?? `${subject}/${sequence}`,
      'messaging.message.body.size': bytes,
      [`${own}.message.sequence`]: sequence,
      [`${own}.delivery_count`]: deliveries,
      'code.function.name': handler,
    };
  }
}

/** A run whose span stays open until the event is settled. The span's end time is that of the run. */
interface OpenRun {
  readonly span: Span;
  endedAt: number | undefined;
}

/** Header names are lower case, which a propagator's may not be. */
const headerSetter: TextMapSetter<unknown> = {
  set: (carrier, name, value) => void (carrier as Map<string, string>).set(name.toLowerCase(), value),
};

/** Does not overwrite headers that the application has set. */
const headerAdder: TextMapSetter<unknown> = {
  set: (carrier, name, value) => {
    if (!(carrier as Map<string, string>).has(name.toLowerCase())) headerSetter.set(carrier, name, value);
  },
};

const headerGetter: TextMapGetter<unknown> = {
  keys: (carrier) => [...(carrier as ReadonlyMap<string, string>).keys()],
  get: (carrier, name) => (carrier as ReadonlyMap<string, string>).get(name.toLowerCase()),
};

/** Calls `run`, which may be synchronous, and reports its outcome once; `undefined` means success. */
export function onSettled<T>(run: () => T, report: (error: { readonly error: unknown } | undefined) => void): T {
  let result: T;
  try {
    result = run();
  } catch (error) {
    report({ error });
    throw error;
  }
  if (!isPromise(result)) {
    report(undefined);
    return result;
  }
  result.then(
    () => report(undefined),
    (error: unknown) => report({ error }),
  );
  return result;
}

function recordFailure(span: Span, failure: { readonly error: unknown } | undefined): void {
  if (failure === undefined) return;
  const described = describeError(failure.error);
  span.setAttribute('error.type', errorType(failure.error));
  span.setStatus({ code: SpanStatusCode.ERROR, message: described.message });
  span.recordException({ ...described });
}

/**
 * How events are traced.
 * @publicApi
 */
export interface OpenTelemetryOptions {
  /**
   * How a handler's span relates to the span of the publish. `'parent'` puts both in one trace, from the HTTP request
   * to the last service. `'link'` starts a trace per handler run and links it to the publish, which is the default of
   * the semantic conventions.
   * @defaultValue 'parent'
   */
  readonly link?: 'parent' | 'link';
  /** Creates the spans. @defaultValue the global one */
  readonly tracerProvider?: TracerProvider;
  /** Metrics are recorded only if this is set. */
  readonly meterProvider?: MeterProvider;
  /**
   * Injects the context into the headers and extracts it. Header names are lower case.
   * @defaultValue the global propagator, which writes nothing without an SDK
   */
  readonly propagator?: Pick<TextMapPropagator<unknown>, 'inject' | 'extract'>;
}
