import { createHash, timingSafeEqual } from 'node:crypto';
import type { IncomingHttpHeaders } from 'node:http';
import { describeValue } from '../../core/errors/describe.js';
import { HttpError } from './http-error.js';

/** The credentials of HTTP Basic authentication, if the request has them. */
export function readCredentials({ authorization = '' }: IncomingHttpHeaders): { user?: string; password?: string } {
  const credentials = Buffer.from(/^Basic +(\S+)$/i.exec(authorization)?.[1] ?? '', 'base64').toString();
  const colon = credentials.indexOf(':');
  return colon < 0 ? {} : { user: credentials.slice(0, colon), password: credentials.slice(colon + 1) };
}

/** @throws HttpError (401) */
export function assertPassword(headers: IncomingHttpHeaders, expected: string): void {
  const { password } = readCredentials(headers);
  // Digests have equal lengths, so the comparison does not reveal the length of the password.
  if (password !== undefined && timingSafeEqual(digest(password), digest(expected))) return;
  throw new HttpError(401, 'STAN_UNAUTHORIZED', "sign in with any user name and the dashboard's password");
}

const digest = (text: string): Buffer => createHash('sha256').update(text).digest();

/**
 * Prevents DNS rebinding: a foreign page whose name resolves to this server is same-origin to the browser, but sends
 * its own name as `Host`.
 * @throws HttpError (403)
 */
export function assertKnownHost({ host = '' }: IncomingHttpHeaders, allowedHosts: readonly string[]): void {
  const name = toHostName(host);
  if (isLoopback(name) || allowedHosts.some((allowed) => toHostName(allowed) === name)) return;
  throw new HttpError(
    403,
    'STAN_UNKNOWN_HOST',
    `the host ${describeValue(name)} is not allowed, because a dashboard without authentication serves only loopback names; ` +
      'add it to allowedHosts (--allowed-host), or set a password',
  );
}

const toHostName = (host: string): string => host.toLowerCase().replace(/:\d+$/, '');

export const isHostName = (value: unknown): boolean => typeof value === 'string' && /^[\w.:[\]-]+$/.test(value);

export function isLoopback(hostName: string): boolean {
  return /^(localhost|127(\.\d{1,3}){3}|\[::1\]|::1)$/i.test(hostName);
}

/**
 * Rejects requests that another site makes through the user's browser. A request with neither header does not come
 * from a script of another site.
 * @throws HttpError (403)
 */
export function assertSameOrigin({ 'sec-fetch-site': site, origin, host = '' }: IncomingHttpHeaders): void {
  const isOwnOrigin = ['http', 'https'].some((scheme) => origin?.toLowerCase() === `${scheme}://${host.toLowerCase()}`);
  if (site === undefined ? origin === undefined || isOwnOrigin : site === 'same-origin' || site === 'none') return;
  const hint = site === undefined ? '; a proxy must pass the Host header on unchanged' : '';
  throw new HttpError(403, 'STAN_CROSS_ORIGIN', `the API accepts requests only from the dashboard's own page${hint}`);
}
