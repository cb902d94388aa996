import { checkServerIdentity } from 'node:tls';
import type { PeerCertificate, TLSSocketOptions } from 'node:tls';
import type { Socket } from 'node:net';

import { withTlsFiles } from './tls-files.js';

/** Node calls `checkServerIdentity` with the options of the TLS connection as `this`. */
interface Connecting extends TLSSocketOptions {
  readonly socket?: Socket;
}

/**
 * The user's TLS options, plus an identity check that accepts certificates for IP addresses. Both NATS clients upgrade
 * an open socket, and Node then compares the certificate of a server given by IP address with "localhost". Returns
 * undefined if neither the URLs nor the options ask for TLS. Do not copy the result: see {@link withTlsFiles}.
 */
export function createTlsOptions(servers: readonly string[], own: unknown): object | undefined {
  if (typeof own === 'object' && own !== null) {
    const options: object = { checkServerIdentity: checkAddressToo, ...own };
    return withTlsFiles(servers, options);
  }
  const isRequested = own === true || servers.some((server) => server.startsWith('tls://'));
  return isRequested ? { checkServerIdentity: checkAddressToo } : undefined;
}

function checkAddressToo(this: Connecting | undefined, host: string, certificate: PeerCertificate): Error | undefined {
  const problem = checkServerIdentity(host, certificate);
  const address = this?.socket?.remoteAddress;
  if (problem === undefined || host !== 'localhost' || address === undefined) return problem;
  return checkServerIdentity(address, certificate);
}
