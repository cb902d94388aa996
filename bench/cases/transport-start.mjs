import { execFile, fork } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, rmSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';

import { own } from '../harness/run-case.mjs';
import { findFreePorts, root } from '../harness/servers.mjs';

export default [
  {
    name: 'stan/start',
    title: 'process start to first event',
    rows: [{ metric: 'ms', baseline: 'Nest on TCP', atMost: 1.2 }],
    control: false,
    async setup(env) {
      const [broker, program] = await Promise.all([env.broker('stan'), installApp()]);
      const subject = await broker.fill(1, {});
      return async (contestant) => {
        const address = contestant === own ? broker.url : (await findFreePorts(1))[0];
        const startedAt = performance.now();
        const app = env.track(fork(program, [subject, String(address)]));
        const exited = once(app, 'exit');
        if (contestant !== own) void sendOverTcp(app, address, { pattern: subject, data: {} });
        const [outcome] = await Promise.race([once(app, 'message'), exited]);
        const ms = performance.now() - startedAt;
        app.kill('SIGKILL');
        await exited;
        if (outcome !== 'handled') throw new Error(`the app exited with ${outcome}`);
        return { ms };
      };
    },
  },
];

/** The app imports the bundled package that npm publishes, which loads faster than the hundreds of files in `dist/`. */
async function installApp() {
  const app = join(root, '.cache', 'bench', 'app');
  rmSync(app, { recursive: true, force: true });
  const script = join(root, 'scripts', 'build-package.mjs');
  await promisify(execFile)(process.execPath, [script, '--to', join(app, 'node_modules', 'nestjs-stan')]);
  // Without a package.json of its own, `nestjs-stan` would resolve to this project.
  writeFileSync(join(app, 'package.json'), '{ "name": "app", "private": true }\n');
  cpSync(join(import.meta.dirname, '..', 'workers', 'start-app.mjs'), join(app, 'main.mjs'));
  return join(app, 'main.mjs');
}

/** Sends one frame of Nest's TCP transport as soon as the app listens. */
async function sendOverTcp(app, port, packet) {
  const json = JSON.stringify(packet);
  while (app.connected) {
    const socket = connect(port, '127.0.0.1').on('error', () => undefined);
    try {
      await once(socket, 'connect');
      socket.write(`${json.length}#${json}`);
      return;
    } catch {
      await sleep(1);
    }
  }
}
