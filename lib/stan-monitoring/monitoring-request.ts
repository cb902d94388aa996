import { errorText, isError } from '../core/errors/describe.js';
import { MonitoringError } from '../core/errors/stores-and-tools.js';

const expectedStatuses: readonly number[] = [200, 204, 404];

/**
 * Requests one endpoint; resolves for the statuses 200, 204 and 404.
 * @throws MonitoringError (STAN_MONITORING_FAILED) for any other status, a timeout or a connection error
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
  /** `undefined` if the body is not a JSON object, as with 404. */
  readonly body: Readonly<Record<string, unknown>> | undefined;
}

/** fetch rejects a URL with credentials, so they go into a header. */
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
  return isLate ? `no response within ${timeoutMs} ms` : errorText(error);
}

function toObject(text: string): MonitoringResponse['body'] {
  try {
    const value: unknown = JSON.parse(text);
    return typeof value === 'object' && value !== null ? (value as Record<string, unknown>) : undefined;
  } catch {
    // A 404 has a plain-text body. In other cases the caller throws an error that names the endpoint.
    return undefined;
  }
}
