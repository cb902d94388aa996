// Builds a Dockerfile without Docker: each stage is an empty folder, and has the Node and npm of its base image.
// Commands run as the current user and see this machine's programs, so permissions and system packages are not tested.
import { execFile } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, readdirSync, statSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { basename, dirname, join, relative, resolve } from 'node:path';
import { promisify } from 'node:util';
import { installProgram } from './install-program.mjs';

/** @typedef {{ root: string, workdir: string, env: NodeJS.ProcessEnv, entrypoint: string[], cmd: string[] }} Stage */

/** The supported form of each instruction. Any other form is an error, since Docker might treat it differently. */
const syntax = {
  FROM: /^FROM node:(\d+)-[a-z]+-slim(?: AS (\w+))?$/,
  WORKDIR: /^WORKDIR (\/[\w/-]*)$/,
  ENV: /^ENV (\w+)=([\w.-]+)$/,
  COPY: /^COPY (?:--from=(\w+) )?((?:[\w./*][\w./*-]* )+)([\w./-]+)$/,
  RUN: /^RUN (np[mx] [^\\<]+)$/,
  USER: /^USER node$/,
  ENTRYPOINT: /^ENTRYPOINT (\[.+\])$/,
  CMD: /^CMD (\[.+\])$/,
};

/** What npm needs to reach its registry. Others, such as NODE_ENV and INIT_CWD, would change the build. */
const inheritedVariables = /^(HOME|NODE_EXTRA_CA_CERTS|(https?|no)_proxy|npm_config_(registry|userconfig))$/i;

/**
 * Executes the instructions, and returns what is needed to start the image. Only the last stage is kept.
 * @param {object} build
 * @param {string} build.dockerfile - its text
 * @param {string} build.context - the folder that `COPY` reads
 * @param {string[]} build.ignore - the lines of the ignore file
 * @param {string} build.folder - an empty folder outside the checkout, whose node_modules Node would otherwise find
 * @returns {Promise<{ cwd: string, env: NodeJS.ProcessEnv, entrypoint: string[], cmd: string[] }>}
 */
export async function replayDockerfile({ dockerfile, context, ignore, folder }) {
  const instructions = removeComments(dockerfile.split('\n')).map(parseInstruction);
  const isIncluded = createContextFilter(ignore);
  /** @type {Map<string | number, Stage>} */
  const stages = new Map();
  /** @type {Stage} */
  let stage;
  for (const { line, name, args } of instructions) {
    try {
      if (name === 'FROM') {
        stage = createStage(join(folder, `stage-${stages.size}`), args[0]);
        stages.set(args[1] ?? stages.size, stage);
      } else if (name === 'WORKDIR') {
        stage.workdir = args[0];
        mkdirSync(resolveInStage(stage, '.'), { recursive: true });
      } else if (name === 'COPY') {
        const [from, sources, target] = args;
        const [root, filter] = from ? [stages.get(from).root, () => true] : [context, isIncluded];
        for (const source of sources.trim().split(' ')) copy({ root, source, filter, stage, target });
      } else if (name === 'RUN') {
        const options = { cwd: resolveInStage(stage, '.'), env: stage.env, maxBuffer: Infinity, timeout: 900_000 };
        await promisify(execFile)('sh', ['-c', args[0]], options);
      } else if (name === 'ENV') stage.env[args[0]] = args[1];
      else if (name === 'ENTRYPOINT') stage.entrypoint = JSON.parse(args[0]);
      else if (name === 'CMD') stage.cmd = JSON.parse(args[0]);
    } catch (cause) {
      throw new Error(`${line}: ${cause.message}${cause.stdout ?? ''}`, { cause });
    }
  }
  // A link into an earlier stage must break, as it does in an image.
  for (const { root } of stages.values()) if (root !== stage.root) await rm(root, { recursive: true });
  return { cwd: resolveInStage(stage, '.'), env: stage.env, entrypoint: stage.entrypoint, cmd: stage.cmd };
}

/**
 * Reads the Dockerfile of a page of the manual, and the names that the page puts into `.dockerignore`.
 * @param {string} page
 * @returns {{ dockerfile: string, ignore: string[] }}
 */
export function parsePageDockerfile(page) {
  const [, dockerfile] = /```dockerfile\n(.*?)```/s.exec(page) ?? [];
  const [, names] = /Put (`.+`) into\s`\.dockerignore`/.exec(page) ?? [];
  if (!dockerfile || !names) throw new Error('expected a Dockerfile and "Put … into `.dockerignore`" on the page');
  return { dockerfile, ignore: [...names.matchAll(/`(.+?)`/g)].map(([, name]) => name) };
}

/**
 * As in Docker, the last pattern that matches a path or one of its parents decides whether the path is included.
 * @param {string[]} lines
 * @returns {(path: string) => boolean}
 */
export function createContextFilter(lines) {
  const rules = removeComments(lines).map((line) => {
    // An exception must be a top-level name, because `copy()` does not search ignored folders.
    if (!/^(![\w.-]+|[\w.*-]+(\/[\w.*-]+)*)$/.test(line)) throw new Error(`unsupported ignore pattern: ${line}`);
    return { isException: line.startsWith('!'), pattern: compileGlob(line.replace('!', '')) };
  });
  return (path) => path === '' || (rules.findLast(({ pattern }) => pattern.test(path))?.isException ?? true);
}

/** @param {string} line */
function parseInstruction(line) {
  const [name] = line.split(' ');
  const match = syntax[name]?.exec(line);
  if (!match) throw new Error(`unsupported instruction: ${line}`);
  return { line, name, args: match.slice(1) };
}

/** @type {(root: string, version: string) => Stage} */
function createStage(root, version) {
  const node = installProgram('node', version, join(import.meta.dirname, '../.cache/programs', `node-${version}`));
  const env = {
    ...Object.fromEntries(Object.entries(process.env).filter(([name]) => inheritedVariables.test(name))),
    PATH: `${dirname(node)}:/usr/bin:/bin`,
    // With a warm cache, npm installs a local tarball even if the Dockerfile has not copied it.
    npm_config_cache: join(root, 'npm-cache'),
    npm_config_audit: 'false',
  };
  mkdirSync(root, { recursive: true });
  return { root, workdir: '/', env, entrypoint: [], cmd: [] };
}

/** @param {{ root: string, source: string, filter: (path: string) => boolean, stage: Stage, target: string }} copy */
function copy({ root, source, filter, stage, target }) {
  const isIncluded = (path) => filter(relative(root, path));
  const [parent, pattern] = [join(root, dirname(source)), basename(source)];
  const names = pattern.includes('*')
    ? readdirSync(parent).filter((name) => compileGlob(pattern).test(name))
    : [pattern];
  const paths = names.map((name) => join(parent, name)).filter((path) => existsSync(path) && isIncluded(path));
  if (paths.length === 0) throw new Error(`${source} is missing or ignored`);
  for (const path of paths) {
    const keepsName = statSync(path).isFile() && /[/.]$/.test(target);
    const destination = join(resolveInStage(stage, target), keepsName ? basename(path) : '');
    cpSync(path, destination, { recursive: true, verbatimSymlinks: true, filter: isIncluded });
  }
}

/** @type {(stage: Stage, path: string) => string} */
function resolveInStage({ root, workdir }, path) {
  return join(root, resolve(workdir, path));
}

/** @param {string} glob */
function compileGlob(glob) {
  const tokens = { '**/': '(.*/)?', '**': '.*', '*': '[^/]*', '.': '\\.' };
  return new RegExp(`^${glob.replaceAll(/\*\*\/?|[*.]/g, (token) => tokens[token])}(/|$)`);
}

/** @param {string[]} lines */
function removeComments(lines) {
  return lines.map((line) => line.trim()).filter((line) => line !== '' && !line.startsWith('#'));
}
