// The rules by which a setting is quoted in an error, a log line or `--help`. Redact first, then split or truncate.

const hidden = '***';

const schemePrefix = /^[a-z][a-z0-9+.-]*:\/\//i;
/** `?password=…` in a URL, `password=…` in a connection string, `--token=…` on a command line. */
const secretParameter = /((?:pass?w|pass|pwd|secret|token|auth|cred|api_?key)[\w-]{0,40} ?=).*/is;
/** `user:password` whose `@host` is missing, as after a `#` in an env file. A port or an unexpanded `${PORT}` stays. */
const passwordWithoutHost = /((?:^|:\/\/)[^:/[]*:)(?!\d*(?:[/,?#\s"']|$)|\$\{).*/s;

/** Hides the credentials in a URL or a list of URLs, however malformed it is. */
export function redactServerUrl(url: string): string {
  const [scheme = ''] = schemePrefix.exec(url) ?? [];
  const rest = url.slice(scheme.length);
  const at = rest.lastIndexOf('@');
  // A secret parameter may itself contain an "@".
  const parameter = rest.search(secretParameter);
  if (parameter !== -1 && parameter < at) return scheme + hidden;
  const shown = at === -1 ? rest.replace(passwordWithoutHost, `$1${hidden}`) : hidden + rest.slice(at);
  return isKeyMaterial(shown) ? hidden : scheme + shown.replace(secretParameter, `$1${hidden}`);
}

/**
 * Whether an entry of a list of URLs may be the first part of a later entry's credentials, as in
 * `nats://app:12,ab:cd@host`. Such a list is also valid as it stands, so it is used, but the entry is never shown.
 */
export function mayBeCredentials(url: string, index: number, urls: readonly string[]): boolean {
  const own = getCredentials(url);
  // A token after anything but a token is rejected if it could be the rest of a password: see `isSplitInCredentials()`.
  const isToken = own?.includes(':') === false;
  return urls
    .slice(index + 1)
    .map(getCredentials)
    .some((later) => later !== undefined && later !== own && (isToken || later.includes(':')));
}

function getCredentials(url: string): string | undefined {
  return /^(.*)@/s.exec(url.replace(schemePrefix, ''))?.[1];
}

/** Hides the credentials in each URL, and all of an entry that {@link mayBeCredentials}. */
export function redactServerUrls(urls: readonly string[]): string[] {
  return urls.map((url, index) =>
    mayBeCredentials(url, index, urls) ? (schemePrefix.exec(url)?.[0] ?? '') + hidden : redactServerUrl(url),
  );
}

/** What a logged server or client shows of its options. */
export function describeConnection(options: {
  readonly clientId: string;
  readonly clusterId: string;
  readonly servers: readonly string[];
}): object {
  return { clientId: options.clientId, clusterId: options.clusterId, servers: redactServerUrls(options.servers) };
}

/** Hides what is recognizable as a secret in a value of any setting: URL credentials, secret parameters and keys. */
export function redactSecrets(text: string): string {
  const colon = text.indexOf(':');
  if (text.includes('://') || (colon !== -1 && colon < text.lastIndexOf('@'))) return redactServerUrl(text);
  return isKeyMaterial(text) ? hidden : text.replace(secretParameter, `$1${hidden}`);
}

/** Whether an option holds a secret, judging by the last part of its name. */
export function isSecretName(name: string): boolean {
  return /(?:pass?w|pass$|pwd|secret|token|cred|seed|jwt|nkey|auth)[^.]*$/i.test(name);
}

/**
 * Quotes the path of a credentials or key file only if it looks like a path. Deployments often fill such a setting
 * with the file's contents, or with a password.
 */
export function redactPath(path: string): string {
  const isPath = /^(?:[/\\~]|\.\.?[/\\]|[a-z]:[/\\])|\.(?:creds|pem|crt|cer|cert|key|nk|txt)$/i.test(path);
  return isPath && !/[\r\n]/.test(path) && redactSecrets(path) === path ? path : hidden;
}

/** Why a credentials or key file cannot be read. Node's own error quotes the path, so never keep it as a `cause`. */
export function describeFileError(path: string, error: unknown): string {
  const { code = 'error', message = code } = error as { readonly code?: string; readonly message?: string };
  if (redactPath(path) === path) return message;
  return `${code}; the value does not look like a path and is not shown. If it is the file's contents, save them to a file and pass its path`;
}

/** A PEM block or a credentials file, or a bare seed, JWT or base64 key: a long base64 run with digits and many capitals. */
export function isKeyMaterial(text: string): boolean {
  if (/---\s*BEGIN /i.test(text)) return true;
  return (text.match(/[A-Za-z0-9+/]{40,}/g) ?? []).some(
    (run) => /\d/.test(run) && run.replace(/[^A-Z]/g, '').length >= run.length / 5,
  );
}
