import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import pkg from '../../../package.json' with { type: 'json' };
import { stacks } from '../../../scripts/stacks.mjs';

const read = (path: string) => readFileSync(new URL(`../../../${path}`, import.meta.url), 'utf8');
const toMajor = (version: string) => /\d+/.exec(version)![0];

describe('the supported versions', () => {
  it.for(['@nestjs/common', '@nestjs/core', '@nestjs/microservices'] as const)(
    'have a stack for each major version in the peer range of %s',
    (name) => {
      const ranges = pkg.peerDependencies[name].split(' || ');
      expect(Object.values(stacks).map(({ nest }) => toMajor(nest))).toEqual(ranges.map(toMajor));
      expect(ranges[0]).toBe(`^${stacks.oldest.nest}`);
    },
  );

  it.each([
    ['@nats-io/transport-node', '3.0.0'],
    ['@opentelemetry/api', '1.3.0'],
    ['class-transformer', '0.4.0'],
    ['class-validator', '0.13.0'],
    ['class-validator-jsonschema', '3.1.0'],
    ['lmdb', '2.8.5'],
    ['pg', '8.0.3'],
    ['prom-client', '13.0.0'],
    ['reflect-metadata', '0.1.12'],
    ['rxjs', '7.2.0'],
  ] as const)('begin for %s at %s, as in the last release', (name, oldest) => {
    expect(/[\d.]+/.exec(pkg.peerDependencies[name])![0]).toBe(oldest);
  });

  it('begin at the Node on which CI runs', () => {
    expect(read('.github/actions/setup/action.yml')).toContain(`node-version: ${toMajor(pkg.engines.node)},`);
  });

  it('name the compilers of the test apps', () => {
    // The apps of scripts/consumer-installs.mjs are compiled with the project's own `typescript`.
    const apps = ['nest10-oldest', 'nest11-cjs', 'nest12-esm'].map((app) => `test/consumers/${app}`);
    const tested = ['.', ...apps].map((app) => /"typescript": "\D?(\d+\.\d+)/.exec(read(`${app}/package.json`))![1]);
    const named = /^TypeScript .*/m.exec(read('docs/reference/support.md'))![0].match(/\d+\.\d+/g);
    expect(new Set(named)).toEqual(new Set(tested));
  });
});
