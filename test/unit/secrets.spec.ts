// @module-tag slow
import dns from 'node:dns';
import { Socket } from 'node:net';
import { inspect } from 'node:util';
import { Logger } from '@nestjs/common';
import * as fc from 'fast-check';
import { MongoClient } from 'mongodb';
import { ClientStan, ServerStan, StanMonitoring } from 'nestjs-stan';
import { StanBroker } from 'nestjs-stan/broker';
import { jetstream } from 'nestjs-stan/jetstream';
import { fromMongo } from 'nestjs-stan/mongodb';
import { fromPg } from 'nestjs-stan/postgres';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';

import { runCli } from '../../lib/cli/run-cli.js';
import { resolveMonitoringUrl, typedFlag } from '../../lib/cli/shared/connection.js';
import { StanAdmin } from '../../lib/admin/index.js';
import { withStores } from '../../lib/cli/shared/database.js';
import { parseMonitoringUrls } from '../../lib/core/environment/environment.js';
import { describeFileError, redactPath, redactSecrets } from '../../lib/core/errors/redact.js';
import { createSignedLogin } from '../../lib/drivers/shared/signed-login.js';
import { resolveSettings } from '../../lib/nest/module/service-options.js';
import { testIo } from '../support/test-io.js';

const numRuns = 15;

/** Every part of a secret contains the mark, so a leak is found even after the secret was split or lower-cased. */
const mark = 'S3CR3T';

const separators = fc.constantFrom('', ',', ', ', '/', '#', '?', '@', ':', ' ', '\n', '%', '&', '=', '"', '\\', 'ü');
const passwords = separators.map((separator) => `${mark}a${separator}${mark}b`);

function urls(schemes: readonly string[], path = '') {
  const address = fc.constantFrom('host', 'host:4222', 'host:99999', '[::1', '', 'host:4222,other:4222');
  const scheme = fc.constantFrom(...schemes, ...schemes, '', 'bad://', `${schemes[0]?.slice(0, -1)}`);
  const url = fc.oneof(
    {
      weight: 5,
      arbitrary: fc.tuple(scheme, passwords, address).map(([s, password, at]) => `${s}app:${password}@${at}${path}`),
    },
    { weight: 1, arbitrary: fc.tuple(scheme, address).map(([s, at]) => `${s}app:1234,${mark}@${at}${path}`) },
    { weight: 1, arbitrary: fc.constant(`${schemes[0]}app:${mark}`) },
    { weight: 1, arbitrary: fc.constant(`${schemes[0]}host:99999${path}?password=${mark}`) },
  );
  const wrap = fc.constantFrom('$', '$', '"$"', ' $\r\n', `${schemes[0]}first:4222,$`);
  return fc.tuple(wrap, url).map(([template, text]) => template.replace('$', () => text));
}

const [natsUrls, httpUrls] = [urls(['nats://', 'tls://']), urls(['http://', 'https://'])];
const databaseUrls = fc.oneof(
  urls(['postgres://'], '/orders'),
  urls(['mongodb://'], '/orders'),
  fc.constant(`host=db password=${mark}`),
);
const tokenUrls = fc
  .constantFrom(',', '/', '#', ' ', '')
  .map((separator) => `nats://${mark}${separator}${mark}@host:4222`);

const seed = `SU${mark}${'A2B3C4D5E6'.repeat(5)}`;
const base64 = `MIGHAgEAMBMGByqGSM49${mark}AgEGCCqGSM49AwEHBG0wawIBAQQg`;
const pem = `-----BEGIN PRIVATE KEY-----\n${base64}\n${mark}==\n-----END PRIVATE KEY-----\n`;
const creds = `-----BEGIN NATS USER JWT-----\neyJ${mark}.e30.x\n------END NATS USER JWT------\n\n-----BEGIN USER NKEY SEED-----\n${seed}\n`;
const keys = fc.constantFrom(
  seed,
  base64,
  `/${base64}`,
  pem,
  creds,
  pem.replaceAll('\n', ' '),
  creds.replaceAll('\n', '\\n'),
);
const fileContents = fc.oneof(keys, passwords);
/** What can be recognized as a secret in a setting that does not expect one. */
const misplaced = fc.oneof(
  fc.constantFrom(pem, creds),
  passwords.map((password) => `nats://app:${password}@host`),
);

const logged: unknown[] = [];

/** Fails every connection as an unknown host does, so that whatever was taken for a host name shows up in the error. */
beforeEach(() => {
  for (const level of ['verbose', 'debug', 'log', 'warn', 'error', 'fatal'] as const)
    vi.spyOn(Logger.prototype, level).mockImplementation((...args) => void logged.push(args));
  vi.spyOn(Socket.prototype, 'connect').mockImplementation(function (this: Socket, ...args: unknown[]) {
    const [first, second] = args.flat();
    const { host = second, port = first, path } = (typeof first === 'object' ? first : {}) as Record<string, unknown>;
    const error = Object.assign(new Error(`getaddrinfo ENOTFOUND ${String(path ?? host)}:${String(port)}`), {
      code: 'ENOTFOUND',
    });
    Object.assign(this, { connecting: true });
    setImmediate(() => this.destroy(error));
    return this;
  });
  // The driver would retry for ten seconds.
  vi.spyOn(MongoClient.prototype, 'connect').mockImplementation(function (this: MongoClient) {
    return Promise.reject(new Error(`getaddrinfo ENOTFOUND ${this.options.hosts.join()}/${this.options.dbName}`));
  });
  for (const name of ['resolve4', 'resolve6', 'lookup'] as const)
    vi.spyOn(dns, name).mockImplementation((...args: unknown[]) =>
      (args.at(-1) as (error: Error) => void)(new Error('ENOTFOUND')),
    );
});
afterEach(() => {
  vi.restoreAllMocks();
  vi.unstubAllEnvs();
});

/** Checks everything that `run` logs, returns or throws, causes and fields included. */
function neverShows(values: fc.Arbitrary<string>, run: (value: string) => unknown, runs = numRuns): Promise<void> {
  const property = fc.property(values, async (value) => {
    const outcome = await Promise.resolve(value)
      .then(run)
      .catch((error: unknown) => error);
    expect(inspect([outcome, logged.splice(0)], { depth: 10, maxStringLength: null }).toUpperCase()).not.toContain(
      mark,
    );
  });
  return fc.assert(property, { seed: 56, numRuns: runs, endOnFailure: true, includeErrorInReport: true });
}

async function command(argv: string[], env: Record<string, string> = {}): Promise<string> {
  const io = testIo({ env });
  await runCli(argv, io);
  return io.out() + io.err();
}

const quick = ['--timeout', '1'];
const client = { clusterId: 'c', clientId: 'a', servers: 'nats://host', reconnect: { firstConnectTimeoutMs: 5 } };

async function connect(options: object): Promise<void> {
  const stan = new ClientStan({ ...client, ...options });
  await stan.connect().finally(() => stan.close());
}

describe('no secret is printed', () => {
  const settings: [variable: string, flag: string, values: fc.Arbitrary<string>][] = [
    ['NATS_URL', 'servers', fc.oneof(natsUrls, tokenUrls, fc.constantFrom(seed, creds))],
    ['NATS_MONITORING_URL', 'monitoring', httpUrls],
    ['NATS_PASSWORD', 'password', passwords],
    ['NATS_TOKEN', 'token', passwords],
    ['NATS_CREDS', 'creds', fileContents],
    ['NATS_CA', 'tls-ca', fileContents],
    ['NATS_CERT', 'tls-cert', fileContents],
    ['NATS_KEY', 'tls-key', fileContents],
    ['NATS_CLUSTER_ID', 'cluster', misplaced],
    ['NATS_DRIVER', 'driver', misplaced],
    ['NATS_TO_URL', 'to', fc.oneof(natsUrls, tokenUrls)],
    ['NATS_TO_CREDS', 'to-creds', fileContents],
  ];

  it.each(settings)('by the commands, from %s or --%s', (variable, flag, values) =>
    neverShows(values, async (value) => {
      const env = { NATS_URL: 'nats://host', NATS_TO_URL: 'nats://target', NATS_USER: 'app' };
      const commands =
        flag.startsWith('to') && flag !== 'token'
          ? [['migrate', 'open']]
          : [['channels'], ['dead-letters', 'list', '--subject', 'dead']];
      const outputs = [typedFlag(flag, value)];
      for (const argv of commands)
        outputs.push(
          await command([...argv, '--help'], { ...env, [variable]: value }),
          await command([...argv, ...quick], { ...env, [variable]: value }),
          await command([...argv, ...quick, `--${flag}`, value], env),
        );
      return outputs;
    }),
  );

  it.each(settings.filter(([variable]) => !variable.startsWith('NATS_TO_')))(
    'by StanModule.forRoot(), from %s',
    (variable, _, values) =>
      neverShows(values, async (value) => {
        vi.stubEnv('NATS_URL', 'nats://host');
        vi.stubEnv(variable, value);
        const settings = await resolveSettings({ service: 'orders', reconnect: client.reconnect });
        await connect(settings.client);
      }),
  );

  it.each<[string, fc.Arbitrary<string>, (value: string) => unknown]>([
    ['servers', natsUrls, (servers) => connect({ servers })],
    ['servers, split by the app', natsUrls, (servers) => connect({ servers: servers.split(',') })],
    ['servers of JetStream', natsUrls, (servers) => connect({ servers, driver: jetstream() })],
    ['the monitoring URL', httpUrls, (url) => new StanMonitoring({ url }).serverz()],
    ['connection.userCreds', fileContents, (userCreds) => createSignedLogin({ userCreds })!('nonce')],
    ['connection.userCreds as a Buffer', keys, (text) => createSignedLogin({ userCreds: Buffer.from(text) })!('nonce')],
    [
      '--database',
      databaseUrls,
      (url) => withStores({ database: url, schema: 's' }, (stores) => new StanAdmin({ stores }).parked.list()),
    ],
    ['a URL passed to fromPg()', databaseUrls, (url) => fromPg(url as never)],
    ['a URL passed to fromMongo()', databaseUrls, (url) => fromMongo(url as never)],
    ["the broker's auth", passwords, (auth) => StanBroker.start({ port: 0, auth: auth as never })],
    ['a misspelled flag', passwords, (value) => command(['channels', `--pw=${value}`])],
    ['a flag before the command', passwords, (value) => command([`--password=${value}`, 'channels'])],
    ['the value of another flag', misplaced, (value) => command(['channels', '--timeout', value])],
    [
      'a stray argument',
      misplaced,
      (value) =>
        Promise.all(
          [['channels'], ['peek'], ['migrate'], ['server'], ['server', '-p']].map((argv) => command([...argv, value])),
        ),
    ],
  ])('from %s', (_, values, run) => neverShows(values, run));

  it.each([
    'pass',
    'password',
    'pasword',
    'token',
    'authToken',
    'secret',
    'userCreds',
    'userJWT',
    'nkeySeed',
    'credentials',
  ])('from the misplaced option %s', (name) =>
    neverShows(passwords, (value) => new ServerStan({ ...client, [name]: value })),
  );

  // Each is also a valid list of servers, so it cannot be rejected.
  it.each([`${mark}:12,ab:cd`, `app:12,${mark},ab:cd`, `app:a@${mark},b:c`, `a@${mark},b`])(
    'from the credentials %s, whose first part looks like a server',
    (credentials) =>
      neverShows(
        fc.constant(credentials),
        async () => {
          const servers = `nats://${credentials}@host:4222`;
          return Promise.allSettled([
            connect({ servers }),
            connect({ servers: servers.split(',') }),
            connect({ servers, driver: jetstream() }),
            command(['channels', ...quick], { NATS_URL: servers }),
            command(['channels', ...quick], { NATS_URL: servers, NATS_DRIVER: 'jetstream' }),
            command(['dead-letters', 'list', '--subject', 'dead', ...quick], { NATS_URL: servers }),
          ]);
        },
        1,
      ),
  );

  it('from any other option', () =>
    neverShows(misplaced, (value) =>
      Promise.allSettled(
        ['url', 'uri', 'connection', 'clusterId', 'clientId', 'driver', 'store', 'key'].map(
          async (name) => new ServerStan({ ...client, [name]: value }),
        ),
      ),
    ));
});

describe('a list of URLs with credentials', () => {
  it.each([
    ['http://u:p@a:1,u:p@b:2', ['http://u:p@a:1', 'http://u:p@b:2']],
    ['http://a:1,http://u:p@b:2', ['http://a:1', 'http://u:p@b:2']],
    ['a:1,u:p@b:2', ['http://a:1', 'http://u:p@b:2']],
    ['http://a:1,u:p@b:2', ['http://a:1', 'http://u:p@b:2']],
    ['http://a:1,http://u:ab,cd@b:2', ['http://a:1', 'http://u:ab,cd@b:2']],
  ])('%s has the monitoring URLs %j', (text, parsed) => expect(parseMonitoringUrls(text)).toEqual(parsed));

  it.each([
    ['nats://a:1,nats://u:p@b:2', 'http://a:8222'],
    ['nats://u:p@a:1,u:p@b:2', 'http://a:8222'],
    ['nats://u:12,ab:cd@b:2', 'http://b:8222'],
  ])('%s is monitored at %s by default', (servers, url) => expect(resolveMonitoringUrl({ servers })).toBe(url));
});

describe('what is not a secret stays readable', () => {
  it.each([
    ['a:1,b:2', ['nats://a:1', 'nats://b:2']],
    ['nats://u:p@a:1,b:2', ['nats://***@a:1', 'nats://b:2']],
    ['nats://u:p@a:1,u:p@b:2', ['nats://***@a:1', 'nats://***@b:2']],
    ['nats://a:1,u:p@b:2', ['nats://***', 'nats://***@b:2']],
  ])('the servers of %s', async (servers, shown) => {
    await expect(connect({ servers })).rejects.toMatchObject({ servers: shown });
  });

  it.each([
    'nats://a:4222,nats://b:4222',
    'nats://[::1]:4222',
    'nats://h:${PORT}',
    'ticket:created',
    'ann@example.com',
    'http://h:8222/streaming/channelsz?subs=1',
  ])('%s', (text) => expect(redactSecrets(text)).toBe(text));

  it.each(['/var/run/secrets/kubernetes/nats/credentials/v1/user', 'user.creds', './key', 'C:\\certs\\ca'])(
    'the path %s',
    (path) => {
      expect(redactPath(path)).toBe(path);
      expect(describeFileError(path, new Error(`ENOENT: open '${path}'`))).toContain(path);
    },
  );
});
