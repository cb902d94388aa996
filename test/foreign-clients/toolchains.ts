import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';

const run = promisify(execFile);
const cache = join(import.meta.dirname, '..', '..', '.cache', 'foreign');
const onWindows = process.platform === 'win32';

/** A client's output, keyed by the name of each observation. */
export type ForeignFacts = Readonly<Record<string, unknown>>;

/** How to build and run a client in another language. */
export interface ForeignClient {
  readonly name: string;
  /** The tool that must be installed. */
  readonly tool: string;
  /** Resolves with false if the tool is missing. */
  isAvailable(): Promise<boolean>;
  /** Fetches the client's dependencies and builds it into a git-ignored folder. */
  prepare(): Promise<void>;
  /** Runs the durable scenario or the exchange scenario, and resolves with the client's output. */
  play(url: string, clusterId: string, channel: string, ...course: readonly string[]): Promise<ForeignFacts>;
}

const goFolder = join(import.meta.dirname, 'go');
const goBinary = join(cache, onWindows ? 'go-client.exe' : 'go-client');

export const goClient: ForeignClient = {
  name: 'Go, github.com/nats-io/stan.go 0.10.4',
  tool: 'go',
  isAvailable: () => succeeds('go', ['version']),
  prepare: async () => {
    await mkdir(cache, { recursive: true });
    await run('go', ['build', '-o', goBinary, '.'], { cwd: goFolder, timeout: 240_000 });
  },
  play: (...args) => facts(goBinary, args),
};

const goReaderBinary = join(cache, onWindows ? 'go-jetstream.exe' : 'go-jetstream');

/** A Go service (nats.go 1.56.0) that reads from an existing JetStream consumer. */
export const goReader = {
  isAvailable: goClient.isAvailable,
  prepare: async (): Promise<void> => {
    await mkdir(cache, { recursive: true });
    const cwd = join(import.meta.dirname, 'go-jetstream');
    await run('go', ['build', '-o', goReaderBinary, '.'], { cwd, timeout: 240_000 });
  },
  /** Receives and acks the given number of events, and resolves with the client's output. */
  read: (url: string, stream: string, consumer: string, count: number): Promise<ForeignFacts> =>
    facts(goReaderBinary, [url, stream, consumer, String(count)]),
};

const goHeadersBinary = join(cache, onWindows ? 'go-headers.exe' : 'go-headers');

/** A service in Go, with nats.go, that publishes an event with headers and reads the headers of another. */
export const goHeaders = {
  isAvailable: goClient.isAvailable,
  prepare: async (): Promise<void> => {
    await mkdir(cache, { recursive: true });
    const cwd = join(import.meta.dirname, 'go-jetstream');
    await run('go', ['build', '-o', goHeadersBinary, './headers'], { cwd, timeout: 240_000 });
  },
  exchange: (url: string, requests: string, replies: string): Promise<ForeignFacts> =>
    facts(goHeadersBinary, [url, requests, replies]),
};

const pythonFolder = join(import.meta.dirname, 'python');
const virtualenv = join(cache, 'python');
const virtualPython = join(virtualenv, onWindows ? 'Scripts' : 'bin', onWindows ? 'python.exe' : 'python');

export const pythonClient: ForeignClient = {
  name: 'Python, asyncio-nats-streaming 0.4.0',
  tool: 'python3',
  isAvailable: () => succeeds('python3', ['-c', 'import venv, ensurepip']),
  prepare: async () => {
    if (!existsSync(virtualPython)) await run('python3', ['-m', 'venv', virtualenv], { timeout: 120_000 });
    const requirements = join(pythonFolder, 'requirements.txt');
    const flags = ['--quiet', '--disable-pip-version-check', '--requirement', requirements];
    await run(virtualPython, ['-m', 'pip', 'install', ...flags], { timeout: 240_000 });
  },
  play: (...args) => facts(virtualPython, [join(pythonFolder, 'client.py'), ...args]),
};

async function succeeds(command: string, args: readonly string[]): Promise<boolean> {
  return run(command, args).then(
    () => true,
    () => false,
  );
}

async function facts(command: string, args: readonly string[]): Promise<Record<string, unknown>> {
  const { stdout } = await run(command, args, { timeout: 90_000 });
  const lines = stdout.split('\n').filter((line) => line !== '');
  return Object.fromEntries(
    lines.map((line) => {
      const { fact, value } = JSON.parse(line) as { fact: string; value: unknown };
      return [fact, value];
    }),
  );
}
