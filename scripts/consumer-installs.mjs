// The ways to install the package that test-consumers.mjs tries with the README's example: which Nest, npm or pnpm, from
// a tarball or from git.
import { execFileSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const root = join(import.meta.dirname, '..');

/** The ends of each major version; test/consumers has 10.0.0. A bare major version means its newest release. */
const nestVersions = {
  'newest-nest10': { common: '10', core: '10', microservices: '10', 'platform-express': '10' },
  'oldest-nest11': { common: '11.0.0', core: '11.0.0', microservices: '11.0.0', 'platform-express': '11.0.0' },
  'newest-nest11': { common: '11', core: '11', microservices: '11', 'platform-express': '11' },
  'oldest-nest12': { common: '12.0.0', core: '12.0.0', microservices: '12.0.1', 'platform-express': '12.0.0' },
  'newest-nest12': { common: '12', core: '12', microservices: '12', 'platform-express': '12' },
};
const managers = ['npm', 'pnpm'];
/** An install from git builds the package for minutes, and the same way for every Nest. */
const listSources = (nest) => (nest === 'newest-nest12' ? ['tarball', 'git'] : ['tarball']);

/**
 * Covers each Nest version except the newest, which an app in test/consumers has. `isAll` adds both package managers
 * and installs from git.
 */
export function listInstalls(isAll) {
  const all = Object.keys(nestVersions).flatMap((nest) =>
    managers.flatMap((manager) =>
      listSources(nest).map((source) => ({ name: `${nest}-${manager}-${source}`, nest, manager, source })),
    ),
  );
  const few = [
    'newest-nest10-pnpm-tarball',
    'oldest-nest11-npm-tarball',
    'newest-nest11-pnpm-tarball',
    'oldest-nest12-pnpm-tarball',
  ];
  return isAll ? all : all.filter(({ name }) => few.includes(name));
}

/** An app with the dependencies that the README lists. Nest 12 has no CommonJS build. */
export function writeApp(folder, { nest }, example) {
  const isCommonJs = !nest.endsWith('12');
  const dependencies = {
    ...Object.fromEntries(Object.entries(nestVersions[nest]).map(([name, version]) => [`@nestjs/${name}`, version])),
    'class-validator': isCommonJs ? '0.14.4' : '0.15.1',
    'reflect-metadata': '0.2.2',
    rxjs: '7.8.2',
  };
  const manifest = {
    name: 'an-app',
    private: true,
    type: isCommonJs ? 'commonjs' : 'module',
    dependencies,
    devDependencies: { '@types/node': '26.6.13' },
  };
  const compilerOptions = {
    target: 'ES2023',
    module: 'nodenext',
    strict: true,
    skipLibCheck: true,
    types: ['node'],
    experimentalDecorators: true,
    emitDecoratorMetadata: true,
    rootDir: 'src',
    outDir: 'dist',
  };
  mkdirSync(join(folder, 'src'), { recursive: true });
  writeFileSync(join(folder, 'package.json'), JSON.stringify(manifest));
  writeFileSync(join(folder, 'tsconfig.json'), JSON.stringify({ compilerOptions, include: ['src'] }));
  for (const [file, text] of Object.entries(example)) writeFileSync(join(folder, 'src', file), text);
}

/** The install commands, each with its timeout in seconds. */
export function addPackage({ nest, manager, source }, { folder, tarball }) {
  const git = `git+file://${root}#${execFileSync('git', ['rev-parse', 'HEAD'], { cwd: root, encoding: 'utf8' }).trim()}`;
  const wanted = source === 'git' ? git : tarball;
  // npm 12 installs from git only with `--allow-git`.
  const flags = ['--no-audit', '--no-fund', '--prefer-offline', ...(source === 'git' ? ['--allow-git=root'] : [])];
  // @nestjs/core 12.0.0 was published with Nest 11 as its peer.
  if (nest === 'oldest-nest12') flags.push('--legacy-peer-deps');
  if (manager === 'npm') return [['npm', ['install', ...flags, '--loglevel=error', wanted], 900]];
  // pnpm builds a package from git only if the app allows it. It also wants a decision on Nest 10's install script.
  const key = source === 'git' ? `nestjs-stan@${git}` : 'nestjs-stan';
  writeFileSync(
    join(folder, 'pnpm-workspace.yaml'),
    `allowBuilds:\n  ${JSON.stringify(key)}: true\n  '@nestjs/core': false\n`,
  );
  return [['npx', ['--yes', `pnpm@${pnpmVersion}`, 'add', '--prefer-offline', wanted], 900]];
}

const pnpmVersion = '12.31.0';
