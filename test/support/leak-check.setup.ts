import { aroundAll, aroundEach, vi } from 'vitest';
import { LeakTracker } from './leak-tracker.js';
import { eventually } from './wait.js';

/** Sockets close asynchronously, and a busy machine is slow. Only a file that leaks waits this long. */
const graceMs = 5_000;
const maxReported = 5;

const tracker = new LeakTracker();
tracker.start();

aroundEach((runTest, { task }) => tracker.run(`the test "${task.fullTestName}"`, runTest));

aroundAll(async (runFile) => {
  await tracker.run('a hook of the file', runFile);
  vi.useRealTimers();
  let leaks: string[] = [];
  await eventually(() => (leaks = tracker.findLeaks()).length === 0, { timeoutMs: graceMs }).catch(() => undefined);
  tracker.stop();
  if (leaks.length === 0) return;
  const advice = 'Close every app, client and broker, for example with cleanUpAfterTest()';
  const list = leaks.slice(0, maxReported).join('\n\n');
  // Vitest would parse the indented frames as the stack of this error.
  throw new Error(
    `The file left resources open (${leaks.length}). ${advice}.\n\n${list.replaceAll(/^\s+at /gm, '  - ')}`,
  );
});
