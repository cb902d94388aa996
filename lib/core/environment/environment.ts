import { InvalidOptionError } from '../errors/options.js';
import {
  parseBoolean,
  parseHttpUrlList,
  parseKeyword,
  parsePath,
  parseSecret,
  parseText,
} from '../options/parse-settings.js';

/** `process.env`, or a test's replacement for it. */
export type Environment = Readonly<Record<string, string | undefined>>;

/**
 * Reads an environment variable. An empty value counts as unset, since docker compose passes unset variables that way.
 */
export function readVariable(env: Environment, name: string): string | undefined {
  return parseText(env[name] ?? '') || undefined;
}

/** Like {@link readVariable}, for a user name or a password. */
export function readSecret(env: Environment, name: string): string | undefined {
  return parseSecret(env[name] ?? '') || undefined;
}

/** Like {@link readVariable}, for a file path. */
export function readPath(env: Environment, name: string): string | undefined {
  return parsePath(env[name] ?? '') || undefined;
}

/**
 * Like {@link readVariable}, for a boolean.
 * @throws InvalidOptionError (STAN_INVALID_OPTION)
 */
export function readBoolean(env: Environment, name: string): boolean {
  const text = readVariable(env, name) ?? 'false';
  const value = parseBoolean(text);
  if (value === undefined) throw new InvalidOptionError(name, 'true or false', text, { owner: 'the environment' });
  return value;
}

/** Which broker `NATS_DRIVER` names; `stan` if it is not set. */
export function readDriverName(env: Environment): string {
  return parseKeyword(readVariable(env, 'NATS_DRIVER') ?? 'stan');
}

/** Parses a list of monitoring URLs. `host:port` is accepted, and so is the URL of a `/streaming` page. */
export function parseMonitoringUrls(text: string): string[] {
  // With a scheme added, a bare port would be parsed as an IP address.
  const isUrl = (url: string) => url.includes('://') || /^\d+$/.test(url);
  return parseHttpUrlList(text).map((url) => (isUrl(url) ? url : `http://${url}`).replace(/\/streaming(\/.*)?$/, ''));
}
