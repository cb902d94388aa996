import type { StanTelemetry } from '../options/server-and-client.js';
import type { StateSource } from './service-state.js';

/** What the metrics of `openTelemetry()` need beyond the public `StanTelemetry`. */
export interface MetricsHooks {
  /** A server or a client adds itself until it closes. */
  readonly stateSources: Set<StateSource>;
  readonly onRequest: RequestListener;
}

export function getMetricsHooks(telemetry: StanTelemetry | undefined): MetricsHooks | undefined {
  return (telemetry as { readonly metricsHooks?: MetricsHooks } | undefined)?.metricsHooks;
}

/** Called once for each request that has ended. Must not throw. */
export type RequestListener = (request: SettledRequest) => void;

export interface SettledRequest {
  readonly role: 'client' | 'server';
  /** On the server, the subject of the handler, which may be a pattern. */
  readonly subject: string;
  readonly outcome: RequestOutcome;
  readonly tookMs: number;
}

/** docs/reference/observability.md defines each. */
export const requestOutcomes = ['succeeded', 'rejected', 'failed', 'no_responders', 'no_reply', 'cancelled'] as const;

export type RequestOutcome = (typeof requestOutcomes)[number];
