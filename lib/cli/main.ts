#!/usr/bin/env node
import { setTimeout } from 'node:timers/promises';
import { interruptedBy, processIo, receivedSignal, stopSignals } from './shared/cli-io.js';
import { runCli } from './run-cli.js';

// Writes fail with EPIPE after `| head` ends, and with EIO after the terminal closes. Neither may crash a running replay.
for (const stream of [process.stdout, process.stderr])
  stream.on('error', (error: NodeJS.ErrnoException) => {
    if (error.code !== 'EPIPE' && !(error.code === 'EIO' && stream.isTTY)) throw error;
  });

const exitCode = await runCli(process.argv.slice(2), processIo);
// Flush output that is still buffered for a pipe.
await Promise.all([process.stdout, process.stderr].map(untilWritten));
// Even a command that exits with 0 when it is stopped dies of SIGHUP, because a hangup is not a success.
const signal = receivedSignal === 'SIGHUP' ? 'SIGHUP' : stopSignals.find((name) => interruptedBy(name) === exitCode);
if (signal !== undefined) {
  // Re-raise the signal: a shell script only stops if its child died of it.
  process.removeAllListeners(signal).kill(process.pid, signal);
  // PID 1 in a container ignores the signal.
  await setTimeout(100);
}
// The file given to `asyncapi print` may have started its app, which would keep this process alive.
process.exit(exitCode);

function untilWritten(stream: NodeJS.WriteStream): Promise<void> {
  return new Promise((resolve) => stream.write('', () => resolve()));
}
