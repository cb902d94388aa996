import * as ownNest from '@nestjs/microservices';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import { findNestCopies } from '../../../../lib/nest/compat/nest-copies.js';

let service: string;
beforeAll(() => {
  service = mkdtempSync(join(tmpdir(), 'nestjs-stan-'));
  const nest = join(service, 'node_modules', '@nestjs', 'microservices');
  mkdirSync(nest, { recursive: true });
  writeFileSync(join(nest, 'package.json'), '{ "name": "@nestjs/microservices", "version": "13.0.0" }');
  writeFileSync(
    join(nest, 'index.js'),
    'exports.NestMicroservice = class {}; exports.BaseRpcExceptionFilter = class {};',
  );
  writeFileSync(join(service, 'main.cjs'), 'module.exports = (work) => work();');
  writeFileSync(join(service, 'async.cjs'), 'module.exports = async (work) => { await null; return work(); };');
});
afterAll(() => rmSync(service, { recursive: true, force: true }));

type Copies = ReturnType<typeof findNestCopies>;

const copiesSeenFrom = async (file: string): Promise<Copies> => {
  const call = createRequire(import.meta.url)(join(service, file)) as (
    work: typeof findNestCopies,
  ) => Copies | Promise<Copies>;
  return call(findNestCopies);
};

describe('the copies of Nest that an app may run on', () => {
  it('are by default only the one that this package imports', () => {
    expect([...findNestCopies()].map(({ NestMicroservice }) => NestMicroservice)).toEqual([ownNest.NestMicroservice]);
  });

  it.each(['main.cjs', 'async.cjs'])("include the copy in the caller's folder: %s", async (file) => {
    const [own, ofService, ...others] = await copiesSeenFrom(file);
    const theirs = createRequire(join(service, 'main.cjs'))('@nestjs/microservices') as typeof ownNest;
    expect(own?.NestMicroservice).toBe(ownNest.NestMicroservice);
    expect(ofService?.NestMicroservice).toBe(theirs.NestMicroservice);
    expect(others).toEqual([]);
  });

  it("include the main program's copy if a shared library creates the server later", () => {
    const { argv } = process;
    process.argv = [argv[0] ?? '', join(service, 'main.cjs')];
    try {
      expect(findNestCopies().size).toBe(2);
    } finally {
      process.argv = argv;
    }
  });
});
