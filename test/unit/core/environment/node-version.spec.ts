import { ClientStan, ServerStan } from 'nestjs-stan';
import { expect, it } from 'vitest';
import { runCli } from '../../../../lib/cli/run-cli.js';
import pkg from '../../../../package.json' with { type: 'json' };
import { cleanUpAfterTest } from '../../../support/cleanup.js';

const oldest = pkg.engines.node.replace('>=', '');
const options = { clusterId: 'shop', clientId: 'orders' };
const needs = (version: string) => `needs Node ${Number.parseInt(oldest, 10)} or later, but this is Node ${version}`;

function useNode(value: string): void {
  const real = process.versions.node;
  Object.defineProperty(process.versions, 'node', { value });
  cleanUpAfterTest(() => Object.defineProperty(process.versions, 'node', { value: real }));
}

it.each([
  ['server', '20.20.2', ServerStan],
  ['client', '25.9.0', ClientStan],
])('a %s cannot be created on Node %s', (_name, version, Transport) => {
  useNode(version);
  expect(() => new Transport(options)).toThrow(
    expect.objectContaining({ code: 'STAN_UNSUPPORTED_NODE', message: expect.stringContaining(needs(version)) }),
  );
});

it('a command does not run on Node 24', async () => {
  useNode('24.21.0');
  let printed = '';
  const stream = { write: (text: string) => (printed += text) };
  expect(await runCli(['channels', '--help'], { stdout: stream, stderr: stream, env: {} } as never)).toBe(2);
  expect(printed).toBe(`error: nestjs-stan ${needs('24.21.0')}; update Node\n`);
});

it.each([oldest, '28.0.0'])('a client can be created on Node %s', async (version) => {
  useNode(version);
  await expect(new ClientStan(options).close()).resolves.toBeUndefined();
});
