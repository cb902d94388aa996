import { request } from 'node:http';
import type { IncomingHttpHeaders } from 'node:http';
import { runDashboard } from '../../lib/cli/dashboard.js';
import type { TestBroker } from './brokers.js';
import { cleanUpAfterTest } from './cleanup.js';
import { testIo } from './test-io.js';
import { eventually } from './wait.js';

export interface RunningDashboard {
  /** The URL of the page. */
  readonly url: string;
  /** The parsed audit lines so far. */
  audit(): unknown[];
}

type DashboardBroker = Pick<TestBroker, 'url' | 'clusterId' | 'cliEnv' | 'monitoringUrl'>;

/** Runs `nestjs-stan dashboard` in this process, on a free port, until the test ends. */
export async function startDashboardCommand(
  broker: DashboardBroker,
  flags: readonly string[] = [],
  env: Record<string, string> = {},
): Promise<RunningDashboard & { stop(): Promise<number> }> {
  const { url: NATS_URL, clusterId: NATS_CLUSTER_ID, monitoringUrl: NATS_MONITORING_URL, cliEnv } = broker;
  const io = testIo({ env: { NATS_URL, NATS_CLUSTER_ID, NATS_MONITORING_URL, ...cliEnv, ...env } });
  const ended = runDashboard(['--listen', '0', ...flags], io);
  const stop = () => {
    io.stop();
    return ended;
  };
  cleanUpAfterTest(stop);
  const url = await eventually(() => {
    const printed = /http:\S+/.exec(io.out())?.[0];
    if (printed === undefined) throw new Error(io.err());
    return printed;
  });
  return { url, stop, audit: () => parseAuditLines(io.out().split('\n')) };
}

export function parseAuditLines(lines: readonly string[]): unknown[] {
  return lines.flatMap((line) => /^\{"action".*\}/.exec(line) ?? []).map((line): unknown => JSON.parse(line));
}

export interface HttpResponse {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly text: string;
  // eslint-disable-next-line @typescript-eslint/no-explicit-any -- tests read any field of a response
  readonly body: any;
}

/**
 * Sends a GET, or a POST if there is a body. Unlike `fetch()`, it can set `Host` and `Sec-Fetch-Site`.
 * @param path - relative to the page's URL
 */
export function call(
  { url }: Pick<RunningDashboard, 'url'>,
  path: string,
  { body, headers }: { body?: object | string; headers?: Record<string, string> } = {},
): Promise<HttpResponse> {
  const target = path === '' ? url : `${url.replace(/\/$/, '')}/${path}`;
  const options = {
    method: body === undefined ? 'GET' : 'POST',
    headers: { ...(body !== undefined && { 'content-type': 'application/json' }), ...headers },
    agent: false,
  };
  return new Promise((resolve, reject) => {
    request(target, options, (response) => {
      let text = '';
      response.setEncoding('utf8').on('data', (chunk: string) => (text += chunk));
      response.on('end', () => {
        const isJson = response.headers['content-type']?.includes('json') === true;
        resolve({
          status: response.statusCode ?? 0,
          headers: response.headers,
          text,
          body: isJson && JSON.parse(text),
        });
      });
    })
      .on('error', reject)
      .end(typeof body === 'object' ? JSON.stringify(body) : body);
  });
}
