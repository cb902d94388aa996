import { nkeys } from '@nats-io/transport-node';
import { TestRunner } from 'vitest';
import { stanServerMinor } from './real-server.js';
import type { ServerKind } from './real-server.js';

/** A server configuration for operator mode, and a user that it accepts. */
export interface OperatorMode {
  /** For the server's configuration file. */
  readonly config: string;
  /** The text of the user's credentials file. */
  readonly creds: string;
}

type KeyPair = ReturnType<typeof nkeys.createUser>;

/** Creates an operator with a JetStream account, a system account and one user, as `nsc` would. */
export function makeOperatorMode(kind?: ServerKind): OperatorMode {
  if (kind === 'stan' && stanServerMinor() <= 17)
    TestRunner.getCurrentTest()?.context.skip('STAN 0.17 reads only JWTs of version 1');
  const [operator, system, account, user] = [
    nkeys.createOperator(),
    nkeys.createAccount(),
    nkeys.createAccount(),
    nkeys.createUser(),
  ];
  const any = { subs: -1, data: -1, payload: -1 };
  const connections = { ...any, imports: -1, exports: -1, wildcards: true, conn: -1, leaf: -1 };
  const storage = { mem_storage: -1, disk_storage: -1, streams: -1, consumer: -1 };
  const systemToken = sign(operator, system, { type: 'account', limits: connections });
  const accountToken = sign(operator, account, { type: 'account', limits: { ...connections, ...storage } });
  const userToken = sign(account, user, { type: 'user', pub: {}, sub: {}, ...any });
  return {
    config: `
      operator: ${sign(operator, operator, { type: 'operator' })}
      system_account: ${system.getPublicKey()}
      resolver: MEMORY
      resolver_preload: { ${system.getPublicKey()}: ${systemToken}, ${account.getPublicKey()}: ${accountToken} }`,
    creds: `-----BEGIN NATS USER JWT-----
${userToken}
------END NATS USER JWT------

-----BEGIN USER NKEY SEED-----
${new TextDecoder().decode(user.getSeed())}
------END USER NKEY SEED------
`,
  };
}

function sign(issuer: KeyPair, subject: KeyPair, nats: object): string {
  const [iss, sub] = [issuer.getPublicKey(), subject.getPublicKey()];
  const claims = { jti: sub, iat: Math.floor(Date.now() / 1_000), iss, name: sub, sub, nats: { ...nats, version: 2 } };
  const encode = (value: object) => Buffer.from(JSON.stringify(value)).toString('base64url');
  const text = `${encode({ typ: 'JWT', alg: 'ed25519-nkey' })}.${encode(claims)}`;
  return `${text}.${Buffer.from(issuer.sign(Buffer.from(text))).toString('base64url')}`;
}
