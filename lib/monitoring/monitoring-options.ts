import { Expect, ExpectDurationMs, getDefaults, readOptionGroup } from '../core/options/rules.js';
import { isKeyMaterial } from '../core/errors/redact.js';

/**
 * Where the server's monitoring port is, and how long to wait for it.
 * @throws InvalidOptionError (STAN_INVALID_OPTION) for an illegal value
 * @publicApi
 */
export class StanMonitoringOptions {
  /**
   * The monitoring port of the server, as given to it with `-m`. Of a cluster, name all servers, as an array or joined by
   * commas: the one in charge answers. Servers that share the channels (`partitioning`) answer together.
   * Limits: http:// or https:// URLs; a path in one is kept, for servers behind a proxy; user and password become basic
   * authentication.
   * Source: nats-streaming-server 0.25.6 README (Monitoring).
   * @defaultValue 'http://127.0.0.1:8222'
   */
  @Expect('an http:// or https:// URL, or several', isHttpUrls)
  readonly url?: string | readonly string[] = 'http://127.0.0.1:8222';
  /**
   * Time that one answer may take, its body included.
   * Unit: milliseconds, 1 to 2147483647. A server with very many channels needs a while for `channelsz` with subscriptions.
   * @defaultValue 5000
   */
  @ExpectDurationMs({ min: 1 })
  readonly timeoutMs?: number = 5_000;
}

/**
 * Makes the options complete: validated, with defaults, frozen.
 * @throws InvalidOptionError (STAN_INVALID_OPTION)
 */
export function resolveMonitoringOptions(input: StanMonitoringOptions): Readonly<Required<StanMonitoringOptions>> {
  const given = readOptionGroup(StanMonitoringOptions, input, { owner: 'StanMonitoring' });
  return Object.freeze({ ...getDefaults(StanMonitoringOptions), ...given });
}

/** The single URLs; a comma may be part of a path. */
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
