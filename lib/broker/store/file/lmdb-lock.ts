import { createHash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { open, readdir, realpath, rm } from 'node:fs/promises';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import { StoreLockedError } from './store-locked.error.js';

const socketPrefix = 'broker.lock.';

/**
 * Runs `work` while no broker of release 2.0.0 or earlier uses the directory. Such a broker knows nothing of SQLite's lock:
 * it listens on a socket in the directory, and refuses to start if another socket there accepts connections.
 * @throws StoreLockedError
 */
export async function withLmdbLock(directory: string, work: () => Promise<void>): Promise<void> {
  const real = await realpath(directory);
  // A socket's path may have about 100 bytes. Linux reaches a longer directory through a file descriptor.
  const handle = process.platform === 'linux' ? await open(real, 'r') : undefined;
  const base = handle === undefined ? real : `/proc/self/fd/${handle.fd}`;
  const own = socketPrefix + randomBytes(2).toString('hex');
  const server = createServer((socket) => socket.destroy());
  try {
    server.listen(process.platform === 'win32' ? getPipeName(real) : join(base, own));
    await once(server, 'listening').catch((cause: unknown) => {
      const isTaken = (cause as NodeJS.ErrnoException).code === 'EADDRINUSE';
      throw isTaken ? new StoreLockedError(directory, { cause }) : cause;
    });
    for (const name of await readdir(base)) {
      if (!name.startsWith(socketPrefix) || name === own) continue;
      if (await mayBeListening(join(base, name))) throw new StoreLockedError(directory);
      await rm(join(base, name), { force: true }); // of a killed broker
    }
    await work();
  } finally {
    await new Promise((resolve) => server.close(resolve));
    await handle?.close();
  }
}

/** On Windows, the lock is one named pipe for each directory. */
function getPipeName(directory: string): string {
  const hash = createHash('sha256').update(directory.toLowerCase()).digest('hex').slice(0, 32);
  return `\\\\.\\pipe\\nestjs-stan-${hash}-broker.lock`;
}

/** The kernel accepts or refuses at once, even if the listening process is frozen. */
async function mayBeListening(path: string): Promise<boolean> {
  const socket = connect(path);
  try {
    await once(socket, 'connect');
    return true;
  } catch (error) {
    return !['ECONNREFUSED', 'ENOENT', 'ENOTSOCK'].includes((error as NodeJS.ErrnoException).code ?? '');
  } finally {
    socket.destroy();
  }
}
