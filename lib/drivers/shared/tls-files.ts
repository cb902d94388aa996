import { readFileSync, statSync } from 'node:fs';
import { createSecureContext } from 'node:tls';

import { ConnectFailedError } from '../../core/errors/connection.js';
import { describeFileError, redactPath } from '../../core/errors/redact.js';
import { queueMicrotask } from '../../core/util/clock.js';

const parts = ['ca', 'cert', 'key'] as const;

type Part = (typeof parts)[number];

type Contents = Partial<Record<Part, string | Buffer>>;

type TlsFileOptions = Contents & Partial<Record<`${Part}File`, unknown>>;

/**
 * Replaces `caFile`, `certFile` and `keyFile` with getters for `ca`, `cert` and `key`. Both NATS clients copy their TLS
 * options for each handshake, so every connect reads the files.
 *
 * While a renewal is under way, a file may be missing or the key may not match the certificate. The previous contents are
 * used then; at first these are the `ca`, `cert` and `key` that were given along with the paths.
 * @throws ConnectFailedError (STAN_CONNECT_FAILED) if a file cannot be read and there are no previous contents
 */
export function withTlsFiles(servers: readonly string[], options: TlsFileOptions): object {
  const { caFile, certFile, keyFile, ...tls } = options;
  const paths = { ca: caFile, cert: certFile, key: keyFile };
  const files = parts.flatMap((part) => {
    const path = paths[part];
    return typeof path === 'string' && path !== '' ? [{ part, path }] : [];
  });
  let contents: Contents = Object.fromEntries(
    files.map(({ part, path }) => [part, tls[part] ?? readFirst(servers, part, path)]),
  );
  let isFresh = false;

  const reload = (): void => {
    // One handshake calls several getters, which must return a matching set.
    if (isFresh) return;
    isFresh = true;
    queueMicrotask(() => (isFresh = false));
    try {
      // A pipe, as from a shell's process substitution, can be read only once.
      const regular = files.filter(({ path }) => statSync(path).isFile());
      const read = regular.map(({ part, path }) => [part, readFileSync(path, 'utf8')] as const);
      if (read.some(([, text]) => text === '')) return;
      const renewed = { ...contents, ...Object.fromEntries(read) };
      createSecureContext({ ...tls, ...renewed });
      contents = renewed;
    } catch {
      // The next connect reads the files again.
    }
  };

  const result = { ...tls };
  for (const { part } of files) {
    const get = (): Contents[Part] => {
      reload();
      return contents[part];
    };
    Object.defineProperty(result, part, { enumerable: true, get });
  }
  return result;
}

function readFirst(servers: readonly string[], part: Part, path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch (error) {
    const reason = `the TLS file "${redactPath(path)}" cannot be read: ${describeFileError(path, error)}`;
    throw new ConnectFailedError(servers, reason, { advice: `check connection.tls.${part}File` });
  }
}
