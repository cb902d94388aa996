import { onTestFailed, onTestFinished } from 'vitest';

/**
 * Runs `release` when the current test ends, in reverse order of registration. Outside a test (in `beforeAll`) it
 * returns false, and the caller must clean up itself.
 */
export function cleanUpAfterTest(release: () => unknown): boolean {
  try {
    onTestFinished(async () => {
      await release();
    }, 60_000);
    return true;
  } catch {
    return false;
  }
}

/** Prints `describe()` when the running test fails; does nothing outside of a test. */
export function showWhenTestFails(describe: () => string): void {
  try {
    onTestFailed(() => {
      process.stderr.write(`${describe()}\n`);
    });
  } catch {
    // There is no current test in beforeAll.
  }
}
