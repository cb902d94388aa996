import { createHash, randomBytes, randomInt } from 'node:crypto';
import { open, readdir, realpath, rename, rm } from 'node:fs/promises';
import type { FileHandle } from 'node:fs/promises';
import { connect, createServer } from 'node:net';
import type { Server } from 'node:net';
import { hostname } from 'node:os';
import { join } from 'node:path';
import { BrokerStartError } from '../../base/errors.js';
import { clearTimeout, setTimeout } from '../../base/real-timers.js';
import { StoreLockedError } from './store-locked.error.js';

const lockName = 'broker.lock';
/** How often a broker tries if several start at the same moment; in each round one of them gets the lock. */
const attempts = 40;
const maxPauseMs = 50;
/** How long to wait for the holder's name. A holder that is busy or frozen keeps the lock. */
const replyTimeoutMs = 300;
/** The path of a socket may have about 100 bytes. Linux reaches a longer directory through a file descriptor. */
const maxPathBytes = 50;
/** macOS and the BSDs cannot, so the socket's name is shortened. The longest directory leaves five digits of the token. */
const bsdLimits = { socketBytes: 103, directoryBytes: 85 };

/**
 * Lets only one broker use a directory. Each broker listens on its own socket in there, and gets the lock if no other one
 * does. This also works between containers that share a volume, where process ids mean nothing. The kernel closes the
 * socket however the process ends. A socket that refuses connections was left by a killed process and is removed; since
 * names are never reused, that cannot remove the lock of another broker.
 */
export class DirectoryLock {
  private isHeld = true;

  private constructor(
    private readonly location: LockLocation,
    private readonly claim: Claim,
  ) {}

  /** @throws StoreLockedError (STAN_BROKER_START_FAILED) while another broker holds it */
  static async take(directory: string): Promise<DirectoryLock> {
    const location = await LockLocation.of(directory);
    try {
      const claim = location.hasFiles ? await claimSocket(directory, location) : await claimPipe(directory, location);
      return new DirectoryLock(location, claim);
    } catch (error) {
      await location.close();
      throw error;
    }
  }

  /** Releases the directory. Idempotent. */
  async release(): Promise<void> {
    if (!this.isHeld) return;
    this.isHeld = false;
    await this.claim.withdraw();
    await this.location.close();
  }
}

/** What a broker sends to a client of its socket. */
interface Holder {
  readonly pid: number;
  readonly host: string;
  readonly token: string;
  /** False while it is still checking for other brokers. */
  readonly isHolding: boolean;
}

/** Where the sockets of a directory are. */
class LockLocation {
  private constructor(
    readonly base: string,
    private readonly handle: FileHandle | undefined,
    /** False on Windows, where a pipe has a name but no file. */
    readonly hasFiles: boolean,
    readonly maxNameBytes = Infinity,
  ) {}

  static async of(directory: string): Promise<LockLocation> {
    const real = await realpath(directory);
    if (process.platform === 'win32') {
      const name = createHash('sha256').update(real.toLowerCase()).digest('hex').slice(0, 32);
      return new LockLocation(`\\\\.\\pipe\\nestjs-stan-${name}-`, undefined, false);
    }
    const bytes = Buffer.byteLength(real);
    if (/darwin|bsd/.test(process.platform)) {
      if (bytes > bsdLimits.directoryBytes) {
        throw new BrokerStartError(
          `the store's directory "${real}" cannot be locked: its path has ${bytes} bytes, and the limit on this system is ${bsdLimits.directoryBytes}; use a shorter path`,
        );
      }
      return new LockLocation(real, undefined, true, bsdLimits.socketBytes - bytes - '/'.length);
    }
    if (process.platform !== 'linux' || bytes <= maxPathBytes) return new LockLocation(real, undefined, true);
    const handle = await open(real, 'r');
    return new LockLocation(`/proc/self/fd/${handle.fd}`, handle, true);
  }

  path(name: string): string {
    return this.hasFiles ? join(this.base, name) : `${this.base}${name}`;
  }

  async close(): Promise<void> {
    await this.handle?.close();
  }
}

/** A socket on which this process listens. */
class Claim {
  readonly token = randomBytes(6).toString('hex');
  isHolding = false;
  private readonly server: Server;

  constructor(private readonly location: LockLocation) {
    this.server = createServer((socket) => {
      socket.on('error', () => socket.destroy());
      const { token, isHolding } = this;
      socket.end(JSON.stringify({ pid: process.pid, host: hostname(), token, isHolding } satisfies Holder));
    });
    this.server.unref(); // the lock must not keep the process alive
  }

  get name(): string {
    return this.location.hasFiles ? `${lockName}.${this.token}`.slice(0, this.location.maxNameBytes) : lockName;
  }

  /** The socket is renamed only once it listens; earlier, it would be mistaken for that of a killed process. */
  async publish(): Promise<void> {
    if (!this.location.hasFiles) {
      await listen(this.server, this.location.path(this.name));
      return;
    }
    const draft = this.location.path(`draft.${this.token}`.slice(0, this.location.maxNameBytes));
    await listen(this.server, draft);
    await rename(draft, this.location.path(this.name));
  }

  async withdraw(): Promise<void> {
    if (this.location.hasFiles) await rm(this.location.path(this.name), { force: true });
    await new Promise<void>((resolve) => this.server.close(() => resolve()));
  }
}

async function claimSocket(directory: string, location: LockLocation): Promise<Claim> {
  let seen: Holder | undefined;
  for (let attempt = 0; attempt < attempts; attempt += 1) {
    const claim = new Claim(location);
    try {
      await claim.publish();
      seen = await findCompetingHolder(claim, location);
    } catch (error) {
      await claim.withdraw();
      throw error;
    }
    if (seen === undefined) {
      claim.isHolding = true;
      return claim;
    }
    await claim.withdraw();
    if (seen.isHolding) break;
    await pause(randomInt(maxPauseMs));
  }
  throw new StoreLockedError(directory, seen?.pid ?? 0, seen?.host ?? '');
}

/** The broker that gets the lock instead, if any. Of brokers that start together, the one with the smallest token wins. */
async function findCompetingHolder(claim: Claim, location: LockLocation): Promise<Holder | undefined> {
  for (let attempt = 0; attempt < attempts; attempt += 1) {
    const others = await listOtherHolders(claim, location);
    if (others.length === 0) return undefined;
    const stronger = others.find((other) => other.isHolding || other.token < claim.token);
    if (stronger !== undefined) return stronger;
    await pause(randomInt(maxPauseMs));
  }
  return unknownHolder;
}

async function listOtherHolders(claim: Claim, location: LockLocation): Promise<Holder[]> {
  const names = (await readdir(location.base)).filter((name) => name.startsWith(`${lockName}.`) && name !== claim.name);
  const found = await Promise.all(names.map((name) => queryOrRemove(location.path(name))));
  return found.filter((holder) => holder !== undefined);
}

async function queryOrRemove(path: string): Promise<Holder | undefined> {
  const holder = await queryHolder(path);
  if (holder === undefined) await rm(path, { force: true });
  return holder;
}

async function claimPipe(directory: string, location: LockLocation): Promise<Claim> {
  const claim = new Claim(location);
  try {
    await claim.publish();
    claim.isHolding = true;
    return claim;
  } catch (error) {
    if (getErrorCode(error) !== 'EADDRINUSE') throw error;
    const holder = await queryHolder(location.path(lockName));
    throw new StoreLockedError(directory, holder?.pid ?? 0, holder?.host ?? '');
  }
}

async function listen(server: Server, path: string): Promise<void> {
  await new Promise<void>((resolve, reject) => {
    server.once('error', reject);
    server.listen(path, () => {
      server.off('error', reject);
      server.on('error', () => undefined); // a connection that could not be accepted does not end the lock
      resolve();
    });
  });
}

/** The broker that listens on a socket; undefined if there is none. */
async function queryHolder(path: string): Promise<Holder | undefined> {
  return new Promise((resolve) => {
    let text = '';
    const socket = connect(path);
    const done = (holder: Holder | undefined): void => {
      clearTimeout(timer);
      socket.destroy();
      resolve(holder);
    };
    const timer = setTimeout(() => done(unknownHolder), replyTimeoutMs);
    socket.on('data', (chunk: Buffer) => {
      text += chunk.toString('utf8');
    });
    socket.on('end', () => done(parseHolder(text)));
    // With these errors no process listens. With any other one, such as a missing permission, one may.
    socket.on('error', (error) => {
      done(['ECONNREFUSED', 'ENOENT', 'ENOTSOCK'].includes(getErrorCode(error) ?? '') ? undefined : unknownHolder);
    });
  });
}

const unknownHolder: Holder = { pid: 0, host: '', token: '', isHolding: true };

function parseHolder(text: string): Holder {
  try {
    const { pid, host, token, isHolding } = JSON.parse(text) as Partial<Holder>;
    return { pid: Number(pid), host: String(host), token: String(token), isHolding: isHolding !== false };
  } catch {
    return unknownHolder;
  }
}

async function pause(ms: number): Promise<void> {
  await new Promise<void>((resolve) => {
    setTimeout(resolve, ms);
  });
}

function getErrorCode(error: unknown): string | undefined {
  return (error as NodeJS.ErrnoException).code;
}
