/* The entry point nestjs-stan/opentelemetry: tracing and metrics by @opentelemetry/api, which is an optional peer. */

export type { OpenTelemetryOptions } from './event-tracing.js';
export { openTelemetry } from './open-telemetry.js';
