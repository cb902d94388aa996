/** The fields of CONNECT that the server acts on. */
export interface ConnectOptions {
  readonly verbose: boolean;
  readonly pedantic: boolean;
  readonly echo: boolean;
  readonly headers: boolean;
  readonly noResponders: boolean;
  readonly protocol: number;
  readonly user: string;
  readonly pass: string;
  readonly token: string;
  readonly name: string;
  readonly lang: string;
  readonly version: string;
}

/**
 * The defaults before CONNECT, and for fields that it omits. Source: nats-server 2.9.24 server/client.go defaultOpts.
 */
export const unconnectedOptions: ConnectOptions = Object.freeze({
  verbose: true,
  pedantic: true,
  echo: true,
  headers: false,
  noResponders: false,
  protocol: 0,
  user: '',
  pass: '',
  token: '',
  name: '',
  lang: '',
  version: '',
});

const keys: Readonly<Record<keyof ConnectOptions, string>> = {
  verbose: 'verbose',
  pedantic: 'pedantic',
  echo: 'echo',
  headers: 'headers',
  noResponders: 'no_responders',
  protocol: 'protocol',
  user: 'user',
  pass: 'pass',
  token: 'auth_token',
  name: 'name',
  lang: 'lang',
  version: 'version',
};

/**
 * Merges the JSON of CONNECT into the current options; undefined if it is not an object, or a field has the wrong type.
 */
export function parseConnectOptions(json: string, current: ConnectOptions): ConnectOptions | undefined {
  const given = parseObject(json);
  if (given === undefined) return undefined;
  const options: Record<string, unknown> = { ...current };
  for (const [name, key] of Object.entries(keys)) {
    const value = given[key];
    if (value === undefined || value === null) continue;
    if (typeof value !== typeof options[name]) return undefined;
    options[name] = value;
  }
  return options as unknown as ConnectOptions; // every field has the type of the one it replaced
}

/** JSON's null counts as an empty object, as it does for the server. */
function parseObject(json: string): Record<string, unknown> | undefined {
  try {
    const value: unknown = JSON.parse(json);
    if (value === null) return {};
    return typeof value === 'object' && !Array.isArray(value) ? (value as Record<string, unknown>) : undefined;
  } catch {
    return undefined; // the caller closes the connection, as the server does on a CONNECT it cannot read
  }
}

/** True for the text of an INFO or a CONNECT that the server could read. */
export function isJsonObject(json: string): boolean {
  return parseObject(json) !== undefined;
}
