import { appendFileSync } from 'node:fs';

const maxAttempts = 3;

/**
 * Starts a server, process or browser, with up to three attempts: a port can be taken between choosing and binding it.
 * This is the only kind of retry in the suites. `start` must clean up after a failed attempt.
 */
export async function retryStart<T>(what: string, start: () => Promise<T>): Promise<T> {
  for (let attempt = 1; ; attempt += 1) {
    try {
      return await start();
    } catch (error) {
      if (attempt === maxAttempts) throw error;
      reportStartRetry(what, error instanceof Error ? error.message : String(error));
    }
  }
}

/** Prints a retried start, and records it for the summary of `.ci/run`. */
export function reportStartRetry(what: string, reason: string): void {
  const line = `${what}: ${reason.replace(/\s+/g, ' ').slice(0, 200)}\n`;
  process.stderr.write(`retrying the start of ${line}`);
  const file = process.env['TEST_REPORT_FILE'];
  if (file) appendFileSync(file, `retried the start of ${line}`);
}
