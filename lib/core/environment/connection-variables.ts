import { readBoolean, readVariable } from './environment.js';
import type { Environment } from './environment.js';

/** How to reach JetStream, beyond address and login. STAN has none of these settings. */
export interface JetStreamAccess {
  readonly jsDomain?: string | undefined;
  readonly inboxPrefix?: string | undefined;
  readonly tlsFirst?: boolean | undefined;
}

/** The environment variable that services and commands read, and the flag of the commands. */
export const jetStreamAccessSettings = {
  jsDomain: { variable: 'NATS_JS_DOMAIN', flag: '--js-domain <name>', help: 'JetStream domain' },
  inboxPrefix: {
    variable: 'NATS_INBOX_PREFIX',
    flag: '--inbox-prefix <subject>',
    help: 'prefix of reply subjects, on JetStream',
  },
  tlsFirst: { variable: 'NATS_TLS_FIRST', flag: '--tls-first', help: 'start with the TLS handshake, on JetStream' },
} as const satisfies Record<keyof JetStreamAccess, object>;

export function readJetStreamAccess(env: Environment): JetStreamAccess {
  const { jsDomain, inboxPrefix, tlsFirst } = jetStreamAccessSettings;
  return {
    jsDomain: readVariable(env, jsDomain.variable),
    inboxPrefix: readVariable(env, inboxPrefix.variable),
    tlsFirst: readBoolean(env, tlsFirst.variable),
  };
}

/** Adds the settings that belong to the option `connection`. The domain is an option of `jetstream()`. */
export function withJetStreamAccess(
  connection: Readonly<Record<string, unknown>>,
  { inboxPrefix, tlsFirst = false }: JetStreamAccess,
): Readonly<Record<string, unknown>> {
  return {
    ...connection,
    ...(inboxPrefix && { inboxPrefix }),
    ...(tlsFirst && { tls: { ...(connection['tls'] as object | undefined), handshakeFirst: true } }),
  };
}
