import { parseMonitoringUrls } from '../../core/environment/environment.js';
import { isHttpUrls } from '../../stan-monitoring/monitoring-options.js';

/** JetStream works without a monitoring port, so an invalid NATS_MONITORING_URL is ignored there. */
export function parseOptionalMonitoring(text: string | undefined): string[] | undefined {
  const urls = text === undefined ? [] : parseMonitoringUrls(text);
  return isHttpUrls(urls) ? urls : undefined;
}
