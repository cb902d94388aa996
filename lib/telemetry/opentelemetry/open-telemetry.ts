import { assertObjectIfSet } from '../../core/options/read-options.js';
import type { StanTelemetry } from '../../core/options/server-and-client.js';
import { EventMetrics } from './event-metrics.js';
import { EventTracing } from './event-tracing.js';
import type { OpenTelemetryOptions } from './event-tracing.js';

/**
 * OpenTelemetry tracing for the option `telemetry` of `ServerStan` and `ClientStan`. Creates a span `publish {subject}`
 * from `emit()` to the server's ack and a span `process {subject}` per handler run, and propagates the trace context in
 * the event's headers. Names and attributes follow the semantic conventions 1.44.0 (messaging: "Development"). Payloads
 * are never recorded.
 * @publicApi
 */
export function openTelemetry(options: OpenTelemetryOptions = {}): StanTelemetry {
  assertObjectIfSet(options, 'openTelemetry()');
  const tracing = new EventTracing(options);
  const { meterProvider } = options;
  return meterProvider === undefined ? tracing : new EventMetrics(tracing, meterProvider);
}
