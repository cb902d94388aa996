// Fails if neither the gate nor .ci/long runs a test file in one of its projects, or if the gate leaves out a file that is
// neither tagged `long` nor in test/stress. It reads the `--project` and `--mode` flags and the paths of their `vitest run`
// commands.
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import pkg from '../package.json' with { type: 'json' };
import { readModuleTags } from '../test/support/module-tags.ts';

const root = join(import.meta.dirname, '..');
const run = (command, ...args) => execFileSync(command, args, { cwd: root, encoding: 'utf8' });

const specsByMode = new Map();
const specs = listSpecs();
const [inGate, inLong] = ['.ci/run', '.ci/parts.sh'].map(findSpecsRunBy);

const problems = run('git', 'ls-files', '--cached', '--others', '--exclude-standard')
  .split('\n')
  .filter((path) => /\.(spec|test)\.[cm]?[jt]sx?$/.test(path))
  .filter((path) => !path.startsWith('test/consumers/')) // run by test-consumers.mjs, where they are installed
  .flatMap(findProblems);
for (const problem of problems) console.error(problem);
process.exitCode = problems.length === 0 ? 0 : 1;

function findProblems(path) {
  const own = specs.filter((spec) => spec.path === path);
  if (own.length === 0)
    return `${path} is in no project: name it *.spec.ts, and move it to a folder of vitest.config.ts`;
  const isLong = path.startsWith('test/stress/') || readModuleTags(join(root, path)).includes('long');
  if (!isLong && !own.some((spec) => inGate.has(spec.id)))
    return `${path} is not in the gate: add its project to .ci/run, or correct its tags`;
  return own
    .filter((spec) => !inGate.has(spec.id) && !inLong.has(spec.id))
    .map(({ project }) => `${path} never runs in the project ${project}: add it to .ci/parts.sh`);
}

function findSpecsRunBy(script) {
  const commands = readFileSync(join(root, script), 'utf8')
    .replaceAll(/^\s*#.*|\\\n/gm, '')
    .replaceAll('scripts/test-released.mjs', 'vitest run --project released')
    .replaceAll('npm test', pkg.scripts.test)
    .match(/vitest run .*/g);
  const selected = commands.flatMap((command) => {
    const projects = command.match(/(?<=--project )[\w-]+/g) ?? [];
    const prefixes = command.match(/(?<= )test\/[\w./-]+/g) ?? [''];
    return listSpecs(/--mode (\w+)/.exec(command)?.[1]).filter(
      ({ project, path }) => projects.includes(project) && prefixes.some((prefix) => path.startsWith(prefix)),
    );
  });
  return new Set(selected.map(({ id }) => id));
}

function listSpecs(mode = 'test') {
  if (!specsByMode.has(mode)) {
    const output = run(
      process.execPath,
      'node_modules/vitest/vitest.mjs',
      'list',
      '--mode',
      mode,
      '--filesOnly',
      '--json',
    );
    const listed = JSON.parse(output).map(({ file, projectName: project }) => ({
      id: `${project} ${file}`,
      path: relative(root, file),
      project,
    }));
    specsByMode.set(mode, listed);
  }
  return specsByMode.get(mode);
}
