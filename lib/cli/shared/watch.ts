import { setTimeout } from 'node:timers/promises';
import type { Driver } from '../../core/driver/driver.js';
import type { CliIo } from './cli-io.js';
import { isUserFacing, printMessage } from './cli-io.js';
import { exitCodes } from './program.js';

/** Moves the cursor home and clears the terminal, so that each look replaces the one before. */
const clear = '\u001b[H\u001b[2J';

/**
 * Looks once, or every `everyMs` until the command is asked to stop; resolves with the exit code of the last look. Only the
 * first look may fail: later the server may be gone for a while, which is when somebody watches it.
 */
export async function watch(io: CliIo, everyMs: number | undefined, poll: () => Promise<number>): Promise<number> {
  if (everyMs === undefined) return poll();
  const stopping = new AbortController();
  void untilStopped(io).then(() => stopping.abort());
  const refresh = (): Promise<number> => {
    if (io.stdout.isTTY === true) io.stdout.write(clear);
    return poll();
  };
  let code = await refresh();
  while (await sleep(everyMs, stopping.signal))
    code = await refresh().catch((error: unknown) => reportError(io, error));
  return code;
}

/** False if it was stopped before. */
function sleep(ms: number, signal: AbortSignal): Promise<boolean> {
  return setTimeout(ms, true, { signal }).catch(() => false);
}

function reportError(io: CliIo, error: unknown): number {
  if (!isUserFacing(error)) throw error;
  printMessage(io.stderr, `error: ${error.message}`);
  return exitCodes.failed;
}

/**
 * Resolves when a command that runs until it is stopped should end: after a signal, or if its output is closed, as by
 * `| head`.
 * @throws StanError once the driver, if one is given, has given up
 */
export function untilStopped(io: CliIo, driver?: Pick<Driver, 'on'>): Promise<void> {
  return new Promise((resolve, reject) => {
    void io.untilStopped().then(() => resolve());
    io.stdout.once('error', () => resolve());
    driver?.on((event) => {
      if (event.type === 'gaveUp') reject(event.error);
    });
  });
}
