import { createSignedLogin } from '../shared/signed-login.js';
import { findIncompatibility } from './vendor-internals.js';
import type { StanClient } from './vendor-internals.js';

/**
 * Signs the server's nonce before the client logs in. The client itself would read the credentials file, or call the user's
 * functions, in a listener of its socket, where an error ends the process. Here it refuses this server, and tries again.
 * @throws IncompatibleDependencyError (STAN_INCOMPATIBLE_DEPENDENCY) if a login needs this and the client does not allow it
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
