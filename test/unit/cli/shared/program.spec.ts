// @module-tag slow
import { describe, expect, it } from 'vitest';
import { runCli } from '../../../../lib/cli/run-cli.js';
import { CommandError } from '../../../../lib/cli/shared/cli-io.js';
import type { ConnectionFlags } from '../../../../lib/cli/shared/connection.js';
import {
  addConnectionFlags,
  toConnectionOptions,
  createMonitoring,
  resolveMonitoringUrl,
} from '../../../../lib/cli/shared/connection.js';
import {
  createProgram,
  onRun,
  runProgram,
  toDuration,
  toInterval,
  toMilliseconds,
} from '../../../../lib/cli/shared/program.js';
import { NotConnectedError } from '../../../../lib/core/errors/connection.js';
import { JetStreamApiError } from '../../../../lib/drivers/jetstream/connection/jetstream-api.js';
import { testIo } from '../../../support/test-io.js';

interface Options {
  readonly env?: Record<string, string>;
  readonly work?: (flags: ConnectionFlags) => Promise<unknown>;
}

/** Runs `lag` with the shared flags, and passes the parsed values to `work`. */
async function run(argv: string[], { env = {}, work = () => Promise.resolve() }: Options = {}) {
  const io = testIo({ env });
  const program = addConnectionFlags(createProgram('lag', 'shows how far services are behind', io), io);
  let flags = {} as ConnectionFlags;
  onRun(program, (options: ConnectionFlags) => ((flags = options), work(options) as Promise<number>));
  return { exitCode: await runProgram(program, argv, io), flags, out: io.out(), err: io.err() };
}

describe('the exit code of a command', () => {
  it('is the value its action resolves with, or 0 by default', async () => {
    expect(await run([])).toMatchObject({ exitCode: 0, err: '' });
    expect(await run([], { work: () => Promise.resolve(1) })).toMatchObject({ exitCode: 1 });
  });

  it('is 2, with a one-line error, if the action fails', async () => {
    const work = () => Promise.reject(new CommandError('no channel\nof this name'));
    expect(await run([], { work })).toMatchObject({ exitCode: 2, err: 'error: no channel\\nof this name\n' });
  });

  it('is 2, with a one-line error and its advice, if JetStream rejects a request', async () => {
    const work = () => Promise.reject(new JetStreamApiError('no room', 400, 0, { advice: 'raise the limit' }));
    expect(await run([], { work })).toMatchObject({ exitCode: 2, err: 'error: JetStream: no room; raise the limit\n' });
  });

  it('is 2 for an unknown flag, with the closest flag suggested', async () => {
    const { exitCode, err } = await run(['--server', 'x']);
    expect(exitCode).toBe(2);
    expect(err).toContain('--servers');
  });
});

describe('the connection flags', () => {
  it('fall back to environment variables', async () => {
    const env = {
      NATS_URL: 'stan:4222',
      NATS_CLUSTER_ID: 'shop',
      NATS_DRIVER: 'jetstream',
      NATS_USER: 'a',
      NATS_CA: 'f',
    };
    const { flags } = await run(['--cluster', 'other'], { env });
    expect(flags).toMatchObject({ servers: 'stan:4222', cluster: 'other', driver: 'jetstream', user: 'a', tlsCa: 'f' });
  });

  it.each([
    ['n', undefined],
    ['YES', true],
  ])('read NATS_TLS_FIRST=%s as %s', async (NATS_TLS_FIRST, expected) => {
    const { flags } = await run([], { env: { NATS_TLS_FIRST } });
    expect(flags.tlsFirst).toBe(expected);
  });

  it('reject any other word in NATS_TLS_FIRST with a usage error', async () => {
    const io = testIo({ env: { NATS_TLS_FIRST: 'flase' } });
    expect(await runCli(['channels'], io)).toBe(2);
    expect(io.err()).toMatch(/^error: .*NATS_TLS_FIRST.*"flase"/);
  });

  it('use their defaults if the environment variables are empty', async () => {
    const names = ['NATS_URL', 'NATS_CLUSTER_ID', 'NATS_DRIVER', 'NATS_MONITORING_URL', 'NATS_USER', 'NATS_PASSWORD'];
    const more = ['NATS_TOKEN', 'NATS_CREDS', 'NATS_CA', 'NATS_CERT', 'NATS_KEY'];
    const env = Object.fromEntries([...names, ...more].map((name) => [name, '']));
    expect((await run([], { env })).flags).toEqual((await run([])).flags);
  });

  it('do not show secrets from the environment in the help', async () => {
    const secret = 'hunter2';
    const url = `nats://a:${secret}@stan`;
    const env = {
      NATS_URL: url,
      NATS_PASSWORD: secret,
      NATS_TOKEN: secret,
      NATS_MONITORING_URL: `http://a:${secret}@stan`,
    };
    const { out, exitCode } = await run(['--help'], { env });
    expect(exitCode).toBe(0);
    expect(out).toContain('--tls-ca');
    expect(out).not.toContain(secret);
  });

  it('are converted to client options for either broker', async () => {
    const { flags } = await run(['--user', 'a', '--password', 'b', '--tls-ca', 'package.json', '--client-id', 'me']);
    const options = await toConnectionOptions(flags);
    expect(options).toMatchObject({ clusterId: 'test-cluster', clientId: 'me', driver: undefined });
    expect(options.connection).toMatchObject({
      user: 'a',
      pass: 'b',
      tls: { ca: expect.stringContaining('nestjs-stan') as string },
    });
    expect((await toConnectionOptions({ ...flags, driver: 'jetstream' })).driver).toBeDefined();
  });

  it('reject a missing file, and a misspelled driver in the environment', async () => {
    const work = (flags: ConnectionFlags) => toConnectionOptions(flags);
    expect((await run(['--creds', 'nowhere.creds'], { work })).err).toMatch(/^error: --creds cannot be read: /);
    const wrong = await run([], { work, env: { NATS_DRIVER: 'kafka' } });
    expect(wrong).toMatchObject({ exitCode: 2, err: expect.stringContaining('"kafka"') as string });
  });

  it('count as unset if a script passes an empty value', async () => {
    const { flags } = await run(['--token', '', '--creds', '', '--tls-ca', ''], { env: { NATS_TOKEN: 'x' } });
    expect((await toConnectionOptions(flags)).connection).toEqual({});
  });

  it.each([
    [{ servers: 'nats://a:b@stan:4222,other' }, 'http://stan:8222'],
    [{ servers: 'stan' }, 'http://stan:8222'],
    [{ servers: 'stan', monitoring: 'http://m:1/streaming/' }, 'http://m:1'],
  ])('derive the monitoring URL from %j', (flags, url) => {
    expect(resolveMonitoringUrl(flags)).toBe(url);
  });

  it.each([
    ['127.0.0.1:8222', 'http://127.0.0.1:8222'],
    ['stan', 'http://stan'],
    ['"http://stan:8222/streaming/serverz"', 'http://stan:8222'],
    [' stan:8222, other:8222,', 'http://stan:8222,http://other:8222'],
    ['https://stan/proxy', 'https://stan/proxy'],
  ])('accept %s as the monitoring URL, also from the environment', async (given, url) => {
    expect((await run(['--monitoring', given])).flags.monitoring).toBe(url);
    expect((await run([], { env: { NATS_MONITORING_URL: given } })).flags.monitoring).toBe(url);
  });

  it('tolerate upper case, spaces and an extra comma', async () => {
    const env = { NATS_DRIVER: ' STAN', NATS_CLUSTER_ID: ' shop ', NATS_PASSWORD: ' x ', NATS_MONITORING_URL: ' ' };
    expect((await run([], { env })).flags).toMatchObject({ driver: 'stan', cluster: 'shop', password: ' x ' });
    expect((await run(['--driver', 'JetStream'])).flags.driver).toBe('jetstream');
    expect((await run(['--driver', 'kafka'])).exitCode).toBe(2);
  });

  it.each(['nats://a:secret@stan:4222', 'stan:port', '8222', ''])(
    'reject the monitoring URL "%s", and name the flag',
    async (url) => {
      const work = (flags: ConnectionFlags) => Promise.resolve(createMonitoring(flags));
      const { exitCode, err } = await run(['--monitoring', url], { work });
      expect([exitCode, err]).toEqual([2, expect.stringMatching(/^error: --monitoring .* takes a URL/)]);
      expect(err).not.toContain('secret');
    },
  );
});

describe('a duration', () => {
  it.each([
    ['90', 90_000],
    ['250ms', 250],
    ['1h30m', 5_400_000],
    ['2d', 172_800_000],
    ['1 h', 3_600_000],
    [' 1H 30 m ', 5_400_000],
  ])('%s is %d ms', (text, ms) => expect(toDuration(text)).toBe(ms));

  it.each(['', '0', '-1s', '5x', '1h 5', 'h', '99999999d'])('"%s" is rejected', (text) => {
    expect(() => toDuration(text)).toThrow(/Expected a duration/);
  });

  it.each([
    ['5000', 5_000],
    ['5000ms', 5_000],
    ['10 S', 10_000],
  ])('of %s is %d ms for a flag that takes milliseconds', (text, ms) => expect(toMilliseconds(text)).toBe(ms));

  it('between two polls cannot exceed the maximum timer delay', () => {
    expect(toInterval('24d')).toBe(2_073_600_000);
    expect(() => toInterval('25d')).toThrow(/24 days/);
  });
});

it('does not advise calling connect() when a command has lost its connection', async () => {
  const { err } = await run([], { work: () => Promise.reject(new NotConnectedError('publish')) });
  expect(err).toBe('error: cannot publish: not connected\n');
});
