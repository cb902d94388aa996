import { parseList, parsePath, parseSecret, parseText, parseKeyword } from '../options/parse-settings.js';

/** The variables of a process, or those that a test gives instead. */
export type Environment = Readonly<Record<string, string | undefined>>;

/** A variable of the environment; `undefined` also if it is empty, as docker compose passes a variable without a value. */
export function readVariable(env: Environment, name: string): string | undefined {
  return parseText(env[name] ?? '') || undefined;
}

/** The same for a user or a password. */
export function readSecret(env: Environment, name: string): string | undefined {
  return parseSecret(env[name] ?? '') || undefined;
}

/** The same for the path of a file. */
export function readPath(env: Environment, name: string): string | undefined {
  return parsePath(env[name] ?? '') || undefined;
}

/** Which broker `NATS_DRIVER` names; `stan` if it is not set. */
export function readDriverName(env: Environment): string {
  return parseKeyword(readVariable(env, 'NATS_DRIVER') ?? 'stan');
}

/** The addresses of monitoring ports. Host and port are enough, as for a server; so is the address of one of the pages. */
export function parseMonitoringUrls(text: string): string[] {
  // A port alone would be taken for an IP address.
  const isUrl = (url: string) => url.includes('://') || /^\d+$/.test(url);
  return parseList(text).map((url) => (isUrl(url) ? url : `http://${url}`).replace(/\/streaming(\/.*)?$/, ''));
}
