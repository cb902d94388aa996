import { isKeyMaterial } from '../core/errors/redact.js';
import { getDefaults, readOptionGroup } from '../core/options/read-options.js';
import { Expect, ExpectDurationMs } from '../core/options/rules.js';

/**
 * The address and timeout of the server's monitoring port.
 * @throws InvalidOptionError (STAN_INVALID_OPTION) for an illegal value
 * @publicApi
 */
export class StanMonitoringOptions {
  /**
   * The server's monitoring port, as set with `-m`. For a cluster, list all servers, as an array or separated by
   * commas, and the leader is queried. With `partitioning`, the responses of all servers are merged.
   * Limits: http:// or https:// URLs. A path is kept, for servers behind a proxy; user and password are sent as basic
   * authentication.
   * Source: nats-streaming-server 0.25.6 README (Monitoring).
   * @defaultValue 'http://127.0.0.1:8222'
   */
  @Expect('an http:// or https:// URL, or several', isHttpUrls)
  readonly url?: string | readonly string[] = 'http://127.0.0.1:8222';
  /**
   * The timeout of one request, including its response body.
   * Unit: milliseconds, 1 to 2147483647. With very many channels, `channelsz` with subscriptions is slow.
   * @defaultValue 5000
   */
  @ExpectDurationMs({ min: 1 })
  readonly timeoutMs?: number = 5_000;
}

/**
 * Validates the options and applies the defaults.
 * @throws InvalidOptionError (STAN_INVALID_OPTION)
 */
export function resolveMonitoringOptions(input: StanMonitoringOptions): Readonly<Required<StanMonitoringOptions>> {
  const given = readOptionGroup(StanMonitoringOptions, input, { owner: 'StanMonitoring' });
  return Object.freeze({ ...getDefaults(StanMonitoringOptions), ...given });
}

/** Splits only before a scheme, since a path may contain a comma. */
export function splitUrls(value: string | readonly string[]): readonly string[] {
  return typeof value === 'string' ? value.replace(/[\s,]+$/, '').split(/\s*,\s*(?=https?:\/\/)/) : value;
}

export function isHttpUrls(value: unknown): boolean {
  if (typeof value !== 'string' && !Array.isArray(value)) return false;
  const urls: readonly unknown[] = splitUrls(value as string | readonly string[]);
  return urls.length > 0 && urls.every(isHttpUrl);
}

function isHttpUrl(value: unknown): boolean {
  if (typeof value !== 'string' || !URL.canParse(value) || isKeyMaterial(value.slice(value.lastIndexOf('@') + 1)))
    return false;
  const { protocol, pathname, search, hash } = new URL(value);
  // An unescaped "/", "?" or "#" in a password ends the authority early, and turns the credentials into the host name.
  return /^https?:$/.test(protocol) && !/[^/]@/.test(pathname + search + hash);
}
