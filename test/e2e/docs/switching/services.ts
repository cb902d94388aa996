import { execFile, fork } from 'node:child_process';
import { once } from 'node:events';
import { cp, mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import ts from 'typescript';
import { cleanUpAfterTest, showWhenTestFails } from '../../../support/cleanup.js';
import { latch } from '../../../support/wait.js';
import { root } from '../page-files.js';

const page = await readFile(join(root, 'docs/reference/switching.md'), 'utf8');
const app = join(root, '.cache', 'switching');

/** The STAN plugin accepts only Nest 10. The new services use it too, as an app that has just switched would. */
const dependencies = {
  '@nestjs-plugins/nestjs-nats-jetstream-transport': '2.2.6',
  '@nestjs-plugins/nestjs-nats-streaming-transport': '1.3.0',
  '@nestjs/common': '10.4.22',
  '@nestjs/core': '10.4.22',
  '@nestjs/microservices': '10.4.22',
  '@nestjs/platform-express': '10.4.22',
  nats: '2.29.3',
};

/** Installs the old packages into .cache, and beside them a copy of dist/, which therefore loads their Nest. */
export async function installPackages(): Promise<void> {
  const own = join(app, 'node_modules', 'nestjs-stan');
  await rm(own, { recursive: true, force: true });
  await mkdir(app, { recursive: true });
  await writeFile(join(app, 'package.json'), JSON.stringify({ private: true, type: 'module', dependencies }));
  const flags = ['--prefer-offline', '--ignore-scripts', '--no-audit', '--no-fund', '--no-package-lock'];
  await promisify(execFile)('npm', ['install', '--prefix', app, ...flags], { cwd: app, timeout: 240_000 });
  for (const path of ['package.json', 'dist/lib']) await cp(join(root, path), join(own, path), { recursive: true });
}

/** A change to the page's code. It throws if the text is not there. */
export type Edit = readonly [from: string | RegExp, to: string];

export interface ServiceOptions {
  /** A publisher does not start the example's handlers. */
  readonly role?: 'listener' | 'publisher';
  readonly edits?: readonly Edit[];
  readonly mainEdits?: readonly Edit[];
  readonly env?: Record<string, string>;
}

export interface Service {
  /** The payloads that its handler has saved, in order. */
  readonly saved: readonly { readonly id?: number }[];
  /** Includes errors. */
  readonly warnings: readonly string[];
  /** Runs one command at a time. After `hang`, the handler neither saves nor returns. */
  call(command: 'emit' | 'send' | 'hang', argument?: unknown): Promise<unknown>;
  stop(): Promise<void>;
}

/** Runs one of the page's examples, such as `stan.before`, in a process of its own. */
export async function startExample(
  example: string,
  { role = 'listener', edits = [], mainEdits = [], env }: ServiceOptions,
): Promise<Service> {
  const folder = await mkdtemp(join(app, 'service-'));
  cleanUpAfterTest(() => rm(folder, { recursive: true }));
  const main = compile('main', [['const app', 'export const app'], ['3000', "0, '127.0.0.1'"], ...mainEdits]);
  await writeFile(join(folder, 'main.js'), main);
  await writeFile(join(folder, 'example.js'), compile(example, edits));
  await cp(join(root, 'test/support/processes/switching-service.mjs'), join(folder, 'service.js'));

  // Vitest's own arguments would resolve the package to its source.
  const child = fork(join(folder, 'service.js'), [example, role], { env, execArgv: [] });
  const exited = once(child, 'exit');
  const kill = () => (child.kill('SIGKILL'), exited);
  const [saved, warnings] = [[], []];
  cleanUpAfterTest(kill);
  showWhenTestFails(() => [`--- ${example}, ${role}`, ...warnings].join('\n'));
  let reply = latch<unknown>();
  child.on('message', (message: { reply?: { value: unknown }; warning?: string; saved?: unknown }) => {
    if (message.reply) reply.open(message.reply.value);
    else if ('warning' in message) warnings.push(message.warning);
    else saved.push(message.saved);
  });
  const waitForReply = (what: string) =>
    Promise.race([
      reply.wait({ what: `${example} to ${what}`, timeoutMs: 120_000 }),
      exited.then(([code]) => Promise.reject(new Error(`${example} exited with ${code} before it could ${what}`))),
    ]);
  const call = (command: string, argument?: unknown) => {
    reply = latch();
    child.send({ command, argument });
    return waitForReply(command);
  };
  const stop = async () => {
    await call('close');
    await kill();
  };
  await waitForReply('start');
  return { saved, warnings, call, stop };
}

function compile(name: string, edits: readonly Edit[]): string {
  let code = page.split(`\n// ${name}.ts\n`)[1].split('```')[0];
  for (const [from, to] of edits) {
    if (code.split(from).length === 1) throw new Error(`${name}.ts does not contain ${String(from)}`);
    code = code.replace(from, to);
  }
  const compilerOptions = {
    target: ts.ScriptTarget.ES2022,
    module: ts.ModuleKind.ESNext,
    experimentalDecorators: true,
    emitDecoratorMetadata: true,
  };
  return ts.transpileModule(code, { compilerOptions }).outputText;
}
