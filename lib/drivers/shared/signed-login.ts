import { readFileSync } from 'node:fs';

import { fromSeed } from '@nats-io/nkeys';
import type { KeyPair } from '@nats-io/nkeys';

import { describeFileError, redactPath } from '../../core/errors/redact.js';
import { parsePath } from '../../core/options/parse-settings.js';
import { decodeTextFile } from '../../core/util/utf8.js';

/**
 * Creates a function that signs the server's nonce, from the STAN client's options: a `userCreds` file, or a
 * `nonceSigner` with `userJWT` or `nkey`. Returns undefined without these options. The function throws if the file is
 * unusable or a user's callback throws.
 */
export function createSignedLogin({ userCreds, nonceSigner, userJWT, nkey }: LoginOptions): SignLogin | undefined {
  // Left to the STAN client, a Buffer with the file's contents would end the process and be printed.
  if (typeof userCreds === 'string' || Buffer.isBuffer(userCreds))
    return loginWithFile(parsePath(userCreds.toString()));
  if (typeof nonceSigner !== 'function') return undefined;
  return (nonce) => {
    const signature = Buffer.from((nonceSigner as (nonce: Buffer) => Uint8Array)(Buffer.from(nonce)));
    const jwt: unknown = typeof userJWT === 'function' ? (userJWT as () => unknown)() : userJWT;
    return { signature, ...(typeof jwt === 'string' && { jwt }), ...(typeof nkey === 'string' && { nkey }) };
  };
}

export interface LoginOptions {
  readonly userCreds?: unknown;
  readonly nonceSigner?: unknown;
  readonly userJWT?: unknown;
  readonly nkey?: unknown;
}

export type SignLogin = (nonce: string) => SignedLogin;

export interface SignedLogin {
  readonly signature: Buffer;
  readonly jwt?: string;
  readonly nkey?: string;
}

/** Reads the file at each login, since operators rotate it. */
function loginWithFile(path: string): SignLogin {
  let last: Credentials | undefined;
  return (nonce) => {
    try {
      last = readCredentials(path);
    } catch (error) {
      // The file is briefly missing while a secret is rotated, and the previous credentials may still be valid.
      if (last === undefined) throw error;
    }
    return { jwt: last.jwt, signature: Buffer.from(last.key.sign(Buffer.from(nonce))) };
  };
}

interface Credentials {
  readonly jwt: string;
  readonly key: KeyPair;
}

/** Reads a file as `nsc` writes it, regardless of how editors and secret stores have changed its line breaks. */
function readCredentials(path: string): Credentials {
  const name = `the credentials file "${redactPath(path)}"`;
  let text: string;
  try {
    text = decodeTextFile(readFileSync(path));
  } catch (error) {
    // eslint-disable-next-line preserve-caught-error -- the cause quotes the path, which may be the secret itself
    throw new Error(`${name} cannot be read: ${describeFileError(path, error)}`);
  }
  const [jwt] = /(?<![\w.-])eyJ[\w-]+\.[\w-]+\.[\w-]+/.exec(text) ?? [];
  const [seed] = /(?<![\w.-])SU[A-Z2-7]{56}(?![\w.-])/.exec(text) ?? [];
  if (jwt === undefined) throw new Error(`${name} ${text.trim() === '' ? 'is empty' : 'has no user JWT'}`);
  if (seed === undefined) throw new Error(`${name} has no user seed (a key that begins with SU)`);
  try {
    return { jwt, key: fromSeed(Buffer.from(seed)) };
  } catch (cause) {
    throw new Error(`${name} has a damaged seed: ${(cause as Error).message}`, { cause });
  }
}
