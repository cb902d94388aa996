// Packs the package into .cache/nestjs-stan.tgz, and checks its manifest and how its types resolve. Packing
// runs build-package.mjs, which fails if a service's entry point loads the embedded broker or the command.
import { execSync } from 'node:child_process';
import { join } from 'node:path';

const options = { cwd: join(import.meta.dirname, '..'), stdio: 'inherit' };
execSync('node scripts/pack.mjs .cache/nestjs-stan.tgz', options);
execSync('npx publint run --strict .cache/nestjs-stan.tgz', options);
execSync('npx attw .cache/nestjs-stan.tgz', options);
