import { createSignedLogin } from '../shared/signed-login.js';
import { findIncompatibility } from './vendor-internals.js';
import type { StanClient } from './vendor-internals.js';

/**
 * Signs the server's nonce before the client authenticates. The client would read the credentials file, or call the
 * user's functions, in a socket listener, where an exception crashes the process. Here an error closes the connection,
 * and the client retries.
 */
export function signLogins({ nc: nats }: Pick<StanClient, 'nc'>): void {
  if (nats === undefined) return;
  const { options } = nats;
  const signLogin = createSignedLogin(options);
  if (signLogin === undefined) return;
  const incompatibility = findIncompatibility('signLogin', nats);
  if (incompatibility !== undefined) throw incompatibility;
  const checkMismatch = nats.checkNkeyMismatch;
  nats.checkNkeyMismatch = () => {
    const nonce = nats.info?.nonce;
    if (nonce === undefined) return false;
    try {
      const { signature, jwt } = signLogin(nonce);
      Object.assign(options, { userCreds: undefined, nonceSigner: () => signature, userJWT: jwt });
    } catch (error) {
      nats.emit('error', error);
      nats.closeStream();
      return true;
    }
    return checkMismatch.call(nats);
  };
}
