import { readFileSync, statSync } from 'node:fs';
import { createSecureContext } from 'node:tls';

import { ConnectFailedError } from '../../core/errors/connection.js';
import { errorText } from '../../core/errors/describe.js';
import { describeFileError, redactPath } from '../../core/errors/redact.js';
import { isObject } from '../../core/options/rules.js';
import { queueMicrotask } from '../../core/util/clock.js';
import { decodeTextFile } from '../../core/util/utf8.js';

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
      const read = regular.map(({ part, path }) => [part, decodePem(part, readFileSync(path))] as const);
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

/**
 * Names a TLS file or option that is not PEM. It only explains a failed handshake: Node ignores an empty `ca`, `cert` or
 * `key`, so such a connection may work.
 */
export function describeUnusableTls(tls: unknown): string | undefined {
  const options: TlsFileOptions = isObject(tls) ? tls : {};
  for (const part of parts) {
    const path = options[`${part}File`];
    const hasFile = typeof path === 'string' && path !== '';
    const given: unknown = (hasFile ? readIfRegular(path) : undefined) ?? options[part];
    if (typeof given !== 'string' && !Buffer.isBuffer(given)) continue;
    const name = hasFile ? `the TLS file "${redactPath(path)}"` : `connection.tls.${part}`;
    let text: string;
    try {
      text = hasFile ? decodePem(part, Buffer.from(given)) : given.toString();
    } catch (error) {
      return `${name} cannot be read: ${errorText(error)}`;
    }
    if (text.includes('-----BEGIN ')) continue;
    if (text.trim() === '') return `${name} is empty`;
    return `${name} is not PEM, since it has no "-----BEGIN" line; ${describeDerRemedy(part)}`;
  }
  return undefined;
}

/** @throws TypeError if the file is not UTF-8 text */
export function decodePem(part: Part, bytes: Buffer): string {
  return decodeTextFile(bytes, `save it as UTF-8, or ${describeDerRemedy(part)}`);
}

function describeDerRemedy(part: Part): string {
  return `if it is DER, convert it with "openssl ${part === 'key' ? 'pkey' : 'x509'} -inform DER"`;
}

function readIfRegular(path: string): Buffer | undefined {
  try {
    return statSync(path).isFile() ? readFileSync(path) : undefined;
  } catch {
    return undefined;
  }
}

function readFirst(servers: readonly string[], part: Part, path: string): string {
  try {
    return decodePem(part, readFileSync(path));
  } catch (error) {
    const reason = `the TLS file "${redactPath(path)}" cannot be read: ${describeFileError(path, error)}`;
    throw new ConnectFailedError(servers, reason, { advice: `check connection.tls.${part}File` });
  }
}
