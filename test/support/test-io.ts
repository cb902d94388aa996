import { PassThrough } from 'node:stream';
import type { CliIo } from '../../lib/cli/shared/cli-io.js';

/** The I/O of a command under test, which records its output. */
export interface TestIo extends CliIo {
  readonly stdin: PassThrough;
  readonly out: () => string;
  readonly err: () => string;
  /** Stops a long-running command. */
  readonly stop: () => void;
}

interface TestIoOptions {
  readonly env?: Record<string, string>;
  readonly now?: Date;
  /** The terminal width. Without it, stdout is not a TTY. */
  readonly columns?: number;
  /** The user's reply to a prompt. Without it, the command is not interactive. */
  readonly answer?: string;
}

/** Creates a {@link TestIo} with a fixed wall clock. Its stderr is not a TTY. */
export function testIo({ env = {}, now = new Date(), columns, answer }: TestIoOptions = {}): TestIo {
  const stdin = new PassThrough();
  const stdout = collector();
  const stderr = collector();
  let stop = (): void => undefined;
  const stopped = new Promise<string>((resolve) => (stop = () => resolve('SIGTERM')));
  return {
    env,
    stdin,
    openStdin: () => stdin,
    stdout: columns === undefined ? stdout.stream : Object.assign(stdout.stream, { columns }),
    stderr: stderr.stream,
    now: () => now,
    untilStopped: () => stopped,
    ask: (question) => {
      stderr.stream.write(question);
      return Promise.resolve(answer);
    },
    out: stdout.text,
    err: stderr.text,
    stop: () => stop(),
  };
}

function collector() {
  const stream = new PassThrough();
  const chunks: string[] = [];
  stream.setEncoding('utf8').on('data', (chunk: string) => chunks.push(chunk));
  return { stream, text: () => chunks.join('') + String(stream.read() ?? '') };
}
