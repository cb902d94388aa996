import type { ActionResponse } from '../server/api-types.js';

/** Query parameters. Those that are `undefined` or empty are left out. */
export type Query = Readonly<Record<string, string | number | undefined>>;

const timeoutMs = 30_000;

export function toSearch(query: Query): string {
  const pairs = Object.entries(query).flatMap(([name, value = '']) => (value === '' ? [] : [[name, String(value)]]));
  return pairs.length === 0 ? '' : `?${new URLSearchParams(pairs).toString()}`;
}

export function get<Result>(path: string): Promise<Result> {
  return request(path, {});
}

export function post(route: string, body: object): Promise<ActionResponse> {
  const headers = { 'content-type': 'application/json' };
  return request(route, { method: 'POST', headers, body: JSON.stringify(body) });
}

/** The message is for the user. `status` is absent if there was no response. */
export class ApiError extends Error {
  constructor(
    message: string,
    readonly status?: number,
  ) {
    super(message);
  }
}

async function request<Result>(path: string, init: RequestInit): Promise<Result> {
  // Below the page, so that no base path has to be configured.
  const base = location.origin + location.pathname.replace(/\/?$/, '/api/');
  // Under helmet's `no-referrer`, some browsers would send `Origin: null`.
  const options: RequestInit = { ...init, referrerPolicy: 'same-origin', signal: AbortSignal.timeout(timeoutMs) };
  const response = await fetch(new URL(path, base), options).catch(() => {
    throw new ApiError("The dashboard's server does not respond.");
  });
  const body = (await response.json().catch(() => undefined)) as { message?: unknown } | null | undefined;
  if (response.ok && body !== undefined) return body as Result;
  if (typeof body?.message === 'string') throw new ApiError(body.message, response.status);
  throw new ApiError(
    `Unexpected response with status ${response.status}. If your session has expired, reload the page.`,
  );
}
