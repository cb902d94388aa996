import { execFileSync } from 'node:child_process';
import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';

const programs = {
  stan: { file: 'nats-streaming-server', module: 'github.com/nats-io/nats-streaming-server' },
  nats: { file: 'nats-server', module: 'github.com/nats-io/nats-server/v2' },
  'nats-cli': { file: 'nats', module: 'github.com/nats-io/natscli/nats' },
  'stan-bench': { file: 'stan-bench', module: 'github.com/nats-io/stan.go/examples/stan-bench' },
  node: { file: 'node', conda: 'nodejs' },
  postgres: { file: 'postgres', conda: 'postgresql' },
  mongodb: { file: 'mongod', conda: 'mongodb' },
  mysql: { file: 'mysqld', conda: 'mysql-server' },
};

/** Installs a program into `folder`/bin with Go or micromamba, unless it is there, and returns its path. */
export function installProgram(name, version, folder) {
  const { file, module, conda } = programs[name];
  const bin = join(folder, 'bin');
  const path = join(bin, file);
  if (existsSync(path)) return path;
  const [tool, ...args] = module
    ? ['go', 'install', `${module}@v${version}`]
    : ['micromamba', 'create', '-y', '-q', '-p', folder, '-c', 'conda-forge', `${conda}=${version}`];
  try {
    execFileSync(tool, args, { stdio: 'inherit', env: { ...process.env, GOBIN: bin } });
    return path;
  } catch (cause) {
    // A partial install would be mistaken for a complete one.
    if (conda) rmSync(folder, { recursive: true, force: true });
    const reason = cause.code === 'ENOENT' ? `${tool} was not found` : cause.message;
    throw new Error(`Cannot install ${file} ${version} into ${bin}: ${reason}.`, { cause });
  }
}
