import type { MeterProvider, TextMapPropagator, TracerProvider } from '@opentelemetry/api';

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
  /** @defaultValue the global one */
  readonly tracerProvider?: TracerProvider;
  /** Metrics are recorded only if this is set. */
  readonly meterProvider?: MeterProvider;
  /**
   * Injects the context into the headers and extracts it. Header names are lower case.
   * @defaultValue the global propagator, which writes nothing without an SDK
   */
  readonly propagator?: Pick<TextMapPropagator<unknown>, 'inject' | 'extract'>;
}
