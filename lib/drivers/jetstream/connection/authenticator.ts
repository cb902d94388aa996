import { createSignedLogin } from '../../shared/signed-login.js';
import type { NatsOptions } from './vendor-internals.js';

type Authenticator = Extract<NatsOptions['authenticator'], (...args: never[]) => unknown>;

/**
 * The authenticator for servers that require a signature: the user's own, or one built from the STAN client's options.
 */
export function createAuthenticator(connection: Readonly<Record<string, unknown>>): Pick<NatsOptions, 'authenticator'> {
  const given = (connection['authenticator'] ?? fromStanOptions(connection)) as NatsOptions['authenticator'];
  return given === undefined ? {} : { authenticator: [given].flat().map((one) => withRetryOnError(one)) };
}

function fromStanOptions(connection: Readonly<Record<string, unknown>>): Authenticator | undefined {
  const signLogin = createSignedLogin(connection);
  if (signLogin === undefined) return undefined;
  return (nonce = '') => {
    if (nonce === '') return undefined;
    const { signature, nkey = '', jwt } = signLogin(nonce);
    return { nkey, sig: signature.toString('base64'), ...(jwt !== undefined && { jwt }) };
  };
}

/**
 * If an authenticator throws during a reconnect, the client closes permanently. If it returns no credentials, the
 * server rejects the client, which then retries.
 */
function withRetryOnError(authenticator: Authenticator): Authenticator {
  let hasLoggedIn = false;
  return (nonce) => {
    try {
      const login = authenticator(nonce);
      hasLoggedIn = true;
      return login;
    } catch (error) {
      if (!hasLoggedIn) throw error;
      return undefined;
    }
  };
}
