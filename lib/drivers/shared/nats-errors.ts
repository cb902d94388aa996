/**
 * The kind of a server error.
 * - `transient`: retry after a delay.
 * - `setup`: the request fails until the server, account or stream is reconfigured.
 * - `final`: the request itself is invalid.
 */
export type ErrorKind = 'transient' | 'setup' | 'final';

export interface KnownError {
  /** The start of the server's text, compared case-insensitively. */
  readonly text: string;
  readonly kind: ErrorKind;
  /** How the user can fix it. */
  readonly advice: string;
}

const newCredentials = 'give the client credentials that are still valid';
const otherPort = "use the server's port for clients";
const report = 'report this as a bug: the server cannot parse what the client sent';

/**
 * The `-ERR` texts of a NATS server, for the clients of both brokers. The server closes the connection after each of them,
 * except for permissions and `maximum subscriptions exceeded`.
 * Source: nats-server 2.15.2 server/client.go, accounts.go, parser.go, server.go, gateway.go, leafnode.go, route.go (sendErr).
 */
export const natsErrors: readonly KnownError[] = [
  { text: 'Authorization Violation', kind: 'final', advice: 'check user, password, token or credentials' },
  {
    text: 'Authentication Timeout',
    kind: 'transient',
    advice: 'the login timed out; do not block the event loop while the process starts',
  },
  { text: 'User Authentication Expired', kind: 'setup', advice: newCredentials },
  { text: 'User Authentication Revoked', kind: 'setup', advice: newCredentials },
  { text: 'Account Authentication Expired', kind: 'setup', advice: 'renew the account' },
  { text: 'Failed Account Registration', kind: 'transient', advice: "check the account's limits" },
  { text: 'maximum connections exceeded', kind: 'transient', advice: 'raise max_connections of the server' },
  {
    text: 'maximum account active connections exceeded',
    kind: 'transient',
    advice: 'raise the connection limit of the account',
  },
  { text: 'Connection throttling is active', kind: 'transient', advice: 'the server is throttling new connections' },
  { text: 'Stale Connection', kind: 'transient', advice: "this process did not respond to the server's pings" },
  {
    text: 'Secure Connection - TLS Required',
    kind: 'final',
    advice: 'begin the URLs in servers with tls://, or set connection.tls',
  },
  { text: 'attempted to connect to route port', kind: 'final', advice: otherPort },
  { text: 'attempted to connect to leaf node port', kind: 'final', advice: otherPort },
  { text: 'attempted to connect to gateway port', kind: 'final', advice: otherPort },
  { text: 'invalid client protocol', kind: 'final', advice: report },
  { text: 'no responders requires headers support', kind: 'final', advice: 'allow headers: remove no_header_support' },
  { text: 'message headers not supported', kind: 'final', advice: 'allow headers: remove no_header_support' },
  { text: 'Permissions Violation for', kind: 'setup', advice: "add the subject to the user's permissions" },
  {
    text: 'maximum subscriptions exceeded',
    kind: 'setup',
    advice: 'raise max_subscriptions of the server or account',
  },
  { text: 'Maximum Payload Violation', kind: 'final', advice: 'raise max_payload of the server, or send less' },
  { text: 'maximum control line exceeded', kind: 'final', advice: 'use a shorter subject, or raise max_control_line' },
  { text: 'Invalid Publish Subject', kind: 'final', advice: report },
  { text: 'Invalid Subject', kind: 'final', advice: report },
  { text: 'Unknown Protocol Operation', kind: 'final', advice: report },
];

/** Errors that the client libraries raise themselves, before they log in. */
const clientErrors: readonly KnownError[] = [
  {
    text: 'server does not support a secure connection',
    kind: 'final',
    advice:
      'the server has no TLS, and nothing was sent: begin the URLs in servers with nats://, or switch TLS on there',
  },
  {
    text: "server does not support 'tls'",
    kind: 'final',
    advice:
      'the server has no TLS, and nothing was sent: begin the URLs in servers with nats://, or switch TLS on there',
  },
  { text: 'server requires a secure connection', kind: 'final', advice: 'begin the URLs in servers with tls://' },
  {
    text: 'the credentials file',
    kind: 'final',
    advice: 'set connection.userCreds to a .creds file created by nsc',
  },
  { text: 'server requires a client certificate', kind: 'final', advice: 'set cert and key in connection.tls' },
];

const certificateProblem = /certificate|ERR_TLS_|ERR_SSL_/i;

/** OpenSSL's texts for the TLS alerts with which a server rejects a client certificate. */
const clientCertificateAlert = /alert (?:certificate|bad certificate|unknown ca)/;

/**
 * Classifies a connection that the server or the client library rejected; `undefined` for other errors, such as network
 * errors.
 */
export function classifyConnectError(text: string): Omit<KnownError, 'text'> | undefined {
  const known = findKnownError(natsErrors, text) ?? findKnownError(clientErrors, text);
  if (known !== undefined) return known;
  const isFinal = certificateProblem.test(text);
  if (clientCertificateAlert.test(text)) {
    const advice = "the server rejects the client's certificate: check or renew cert and key in connection.tls";
    return { kind: isFinal ? 'final' : 'transient', advice };
  }
  if (!isFinal) return undefined;
  return { kind: 'final', advice: 'check connection.tls.ca, and that the certificate names the host in servers' };
}

/** The entry whose text the error starts with. */
export function findKnownError<Known extends { readonly text: string }>(
  errors: readonly Known[],
  text: string,
): Known | undefined {
  const wanted = text.replace(/^'/, '').toLowerCase();
  return errors.find((error) => wanted.startsWith(error.text.toLowerCase()));
}
