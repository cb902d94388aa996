import { errorText, isError } from '../core/errors/describe.js';
import { MonitoringError } from '../core/errors/stores-and-tools.js';

const expectedStatuses: readonly number[] = [200, 204, 404];

/**
 * Asks one endpoint; resolves for 200, 204 and 404.
 * @throws MonitoringError (STAN_MONITORING_FAILED) for any other status, no answer in time, or no connection
 */
export async function requestEndpoint(
  { url, timeoutMs }: Endpoint,
  path: string,
  query: Query,
): Promise<MonitoringResponse> {
  const { target, headers } = buildRequest(url, path, query);
  const requestUrl = target.toString();
  let response: Response;
  let text: string;
  try {
    response = await fetch(target, { headers, signal: AbortSignal.timeout(timeoutMs) });
    text = await response.text();
  } catch (error) {
    throw new MonitoringError(requestUrl, describeFailure(error, timeoutMs), { cause: error });
  }
  const { status } = response;
  if (!expectedStatuses.includes(status)) {
    throw new MonitoringError(requestUrl, `HTTP ${status} ${text.slice(0, 200).trim()}`.trim(), { status });
  }
  return { url: requestUrl, status, text, body: toObject(text) };
}

export type Query = Readonly<Record<string, string | number | undefined>>;

export interface Endpoint {
  readonly url: URL;
  readonly timeoutMs: number;
}

export interface MonitoringResponse {
  readonly url: string;
  readonly status: number;
  readonly text: string;
  /** `undefined` if the answer is no JSON object, as for 404. */
  readonly body: Readonly<Record<string, unknown>> | undefined;
}

/** fetch refuses a URL with credentials in it, so they go into a header. */
function buildRequest(base: URL, path: string, query: Query): { target: URL; headers: Record<string, string> } {
  const target = new URL(base);
  const { username, password } = base;
  target.username = '';
  target.password = '';
  target.pathname = `${base.pathname.replace(/\/+$/, '')}/streaming/${path}`;
  for (const [name, value] of Object.entries(query)) {
    if (value !== undefined) target.searchParams.set(name, String(value));
  }
  if (username === '') return { target, headers: {} };
  const credentials = `${decodeURIComponent(username)}:${decodeURIComponent(password)}`;
  return { target, headers: { authorization: `Basic ${Buffer.from(credentials).toString('base64')}` } };
}

function describeFailure(error: unknown, timeoutMs: number): string {
  const isLate = isError(error) && error.name === 'TimeoutError';
  return isLate ? `no answer within ${timeoutMs} ms` : errorText(error);
}

function toObject(text: string): MonitoringResponse['body'] {
  try {
    const value: unknown = JSON.parse(text);
    return typeof value === 'object' && value !== null ? (value as Record<string, unknown>) : undefined;
  } catch {
    // The caller refuses the answer, naming the endpoint; if the answer is 404, plain text is what comes.
    return undefined;
  }
}
