import { readFile } from 'node:fs/promises';

import type { Environment } from '../core/environment/environment.js';
import { readPath, readSecret } from '../core/environment/environment.js';
import { decodeTextFile } from '../core/util/utf8.js';
import { decodePem } from './shared/tls-files.js';

/** Credentials and TLS certificates for the server. */
export interface Login {
  readonly user?: string | undefined;
  readonly password?: string | undefined;
  readonly token?: string | undefined;
  /** Path of a `.creds` file. */
  readonly creds?: string | undefined;
  /** Path of the CA certificates that verify the server. */
  readonly ca?: string | undefined;
  /** Paths of the client certificate and its key. */
  readonly cert?: string | undefined;
  readonly key?: string | undefined;
}

/** The environment variable for each field, with the names that the `nats` CLI uses. */
export const loginVariables = {
  user: 'NATS_USER',
  password: 'NATS_PASSWORD',
  token: 'NATS_TOKEN',
  creds: 'NATS_CREDS',
  ca: 'NATS_CA',
  cert: 'NATS_CERT',
  key: 'NATS_KEY',
} as const satisfies Record<keyof Login, string>;

const secretParts: readonly string[] = ['user', 'password', 'token'];

export function readLoginVariables(env: Environment): Login {
  const read = (part: string) => (secretParts.includes(part) ? readSecret : readPath);
  return Object.fromEntries(Object.entries(loginVariables).map(([part, name]) => [part, read(part)(env, name)]));
}

export type LoginFile = 'creds' | 'ca' | 'cert' | 'key';

export async function readLoginFile(part: LoginFile, path: string): Promise<string> {
  const bytes = await readFile(path);
  return part === 'creds' ? decodeTextFile(bytes) : decodePem(part, bytes);
}

/** Reads a credentials or certificate file; rejects with an error that names the flag or variable. */
export type ReadLoginFile = (part: LoginFile, path: string) => Promise<string>;

/**
 * Converts a login to the option `connection`. An empty field counts as unset, since scripts pass on unset variables.
 */
export async function toClientOptions(
  { user, password, token, ...files }: Login,
  read: ReadLoginFile,
): Promise<Readonly<Record<string, unknown>>> {
  const readGiven = async (part: keyof typeof files): Promise<string | undefined> => {
    const path = files[part];
    return path ? read(part, path) : undefined;
  };
  const [ca, cert, key] = await Promise.all([
    readGiven('ca'),
    readGiven('cert'),
    readGiven('key'),
    // The client reads this file at each login. Reading it here only reports a bad path early.
    readGiven('creds'),
  ]);
  // The drivers read the files again at each connect, and fall back on these contents.
  const tls = {
    ...(ca !== undefined && { ca, caFile: files.ca }),
    ...(cert !== undefined && { cert, certFile: files.cert }),
    ...(key !== undefined && { key, keyFile: files.key }),
  };
  return {
    ...(user && { user, pass: password }),
    ...(token && { token }),
    ...(Object.keys(tls).length > 0 && { tls }),
    ...(files.creds && { userCreds: files.creds }),
  };
}
