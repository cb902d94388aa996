import { fork } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, cpSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve as resolvePath } from 'node:path';

import { root, startBroker, startDelayProxy, startMongoDb, startPostgres, startRedis } from './servers.mjs';

/** The servers, processes and folders of one case. Everything is removed when the case ends, or when the process exits. */
export class Environment {
  isClosed = false;
  /** While it is set, `call()` uses separate processes, which load the checkout of `--control`. */
  isControl = false;
  #options;
  #controlRoot;
  #cleanups = [];
  #children = new Set();
  #folders = [];
  #workers = new Map();

  constructor(options) {
    this.#options = options;
    process.on('exit', this.#removeAll);
  }

  /** Scales a number of events down for `--quick`. */
  count(full) {
    return this.#options.quick ? Math.ceil(full / 10) : full;
  }

  /** @param {'stan' | 'jetstream' | 'embedded'} kind */
  broker(kind, options) {
    return startBroker(this, kind, options);
  }

  postgres() {
    return startPostgres(this);
  }

  delayProxy(url) {
    return startDelayProxy(this, url);
  }

  mongodb() {
    return startMongoDb(this);
  }

  redis() {
    return startRedis(this);
  }

  /** Calls an export of `bench/workers/<file>.mjs` in the contestant's process, which lives until the case ends. */
  async call(contestant, file, operation, args = {}) {
    const key = this.#getKey(contestant, file);
    if (!this.#workers.has(key)) {
      const execArgv = ['--expose-gc'];
      const env = { ...process.env, ...(this.#options.profile && { BENCH_PROFILE: '1' }) };
      const folder = this.isControl ? (this.#controlRoot ??= this.#linkControl()) : root;
      this.#workers.set(
        key,
        this.track(fork(join(folder, 'bench', 'harness', 'worker.mjs'), [file], { execArgv, env })),
      );
    }
    const worker = this.#workers.get(key);
    return new Promise((resolve, reject) => {
      const onExit = (code, signal) => reject(new Error(`the worker exited with ${code ?? signal}`));
      worker.once('exit', onExit).once('message', ({ result, error }) => {
        worker.off('exit', onExit);
        if (error === undefined) resolve(result);
        else reject(new Error(error));
      });
      worker.send({ operation, args }, (error) => error && reject(error));
    });
  }

  /** Sends SIGKILL to a contestant's process. The next `call()` starts a new one. */
  async killWorker(contestant, file) {
    const key = this.#getKey(contestant, file);
    await kill(this.#workers.get(key));
    this.#workers.delete(key);
  }

  /** Kills a child process when the case ends. */
  track(child) {
    this.#children.add(child);
    // The case has timed out and is still running.
    if (this.isClosed) child.kill('SIGKILL');
    return child;
  }

  folder() {
    const folder = mkdtempSync(join(tmpdir(), 'nestjs-stan-bench-'));
    // Under root, Postgres runs as another user.
    chmodSync(folder, 0o755);
    this.#folders.push(folder);
    return folder;
  }

  /** Runs `cleanup` when the case ends, while the servers are still up. */
  defer(cleanup) {
    this.#cleanups.push(cleanup);
  }

  async close() {
    this.isClosed = true;
    await Promise.all([...this.#workers.values()].map(kill));
    for (const cleanup of this.#cleanups.reverse()) {
      const timeout = new Promise((resolve) => setTimeout(resolve, 6_000).unref());
      await Promise.allSettled([Promise.race([Promise.resolve().then(cleanup), timeout])]);
    }
    await Promise.all([...this.#children].map(kill));
    this.#removeAll();
    process.off('exit', this.#removeAll);
  }

  #getKey(contestant, file) {
    return `${file} ${contestant}${this.isControl ? ' (control)' : ''}`;
  }

  /** Returns a folder with the workers of this checkout, and the package and dependencies of the control. */
  #linkControl() {
    const folder = this.folder();
    for (const name of ['clients', 'harness', 'workers'])
      cpSync(join(root, 'bench', name), join(folder, 'bench', name), { recursive: true });
    const prismaClient = join('test', 'support', 'postgres', 'prisma-client.mjs');
    cpSync(join(root, prismaClient), join(folder, prismaClient));
    symlinkSync(join(root, 'bench', 'other-transports'), join(folder, 'bench', 'other-transports'));
    for (const name of ['package.json', 'dist', 'node_modules'])
      symlinkSync(resolvePath(this.#options.control, name), join(folder, name));
    return folder;
  }

  #removeAll = () => {
    for (const child of this.#children) child.kill('SIGKILL');
    for (const folder of this.#folders) rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
  };
}

async function kill(child) {
  if (child.kill('SIGKILL')) await once(child, 'exit');
}
