import type { Environment } from '../core/environment/environment.js';
import { readPath, readSecret } from '../core/environment/environment.js';

/** The login to the server, and its certificates. */
export interface Login {
  readonly user?: string | undefined;
  readonly password?: string | undefined;
  readonly token?: string | undefined;
  /** The file with the credentials of a user. */
  readonly creds?: string | undefined;
  /** The file with the certificates that the server is checked against. */
  readonly ca?: string | undefined;
  /** The files with the certificate to show to the server, and with its key. */
  readonly cert?: string | undefined;
  readonly key?: string | undefined;
}

/** The variable for each part of a login, named as the `nats` command names its own. */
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

/** Reads a file of the login; rejects with an error that names the flag or variable. */
export type ReadLoginFile = (part: 'creds' | 'ca' | 'cert' | 'key', path: string) => Promise<string>;

/** A login as the option `connection` takes it. An empty part means none: a script has passed on a variable that is not set. */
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
    // The client reads it at each login. Here it is only refused early.
    readGiven('creds'),
  ]);
  const tls = {
    ...(ca !== undefined && { ca }),
    ...(cert !== undefined && { cert }),
    ...(key !== undefined && { key }),
  };
  return {
    ...(user && { user, pass: password }),
    ...(token && { token }),
    ...(Object.keys(tls).length > 0 && { tls }),
    ...(files.creds && { userCreds: files.creds }),
  };
}
