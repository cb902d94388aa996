// Prints "passed failed skipped" of one vitest JSON report, and appends a line for each failure to a file.
// Arguments: the report, the exit code of the run, the file for the failures.
// A run that failed without a failed test (a file that does not load, an unhandled error, a time-out) counts as one failure.
import { appendFileSync, readFileSync } from 'node:fs';
import { basename } from 'node:path';

const [path, exitCode, failuresPath] = process.argv.slice(2);
let counts = { passed: 0, failed: 0, skipped: 0 };
try {
  const report = JSON.parse(readFileSync(path, 'utf8'));
  counts = {
    passed: report.numPassedTests,
    failed: report.numFailedTests,
    skipped: report.numPendingTests + report.numTodoTests,
  };
  appendFileSync(failuresPath, report.testResults.flatMap(describeFailures).join(''));
} catch (error) {
  console.error(`no report from this run: ${error.message}`);
}
if (exitCode !== '0' && counts.failed === 0) counts.failed = 1;
if (counts.passed + counts.failed + counts.skipped === 0) counts.failed = 1;
console.log(counts.passed, counts.failed, counts.skipped);

function describeFailures({ name, message, assertionResults }) {
  const failures = assertionResults
    .filter(({ status }) => status === 'failed')
    .map(({ title, failureMessages }) => `${title.slice(0, 60)}: ${failureMessages[0]}`);
  return [...(message ? [message] : []), ...failures].map((text) => {
    const line = new RegExp(`${basename(name)}(:\\d+)`).exec(text)?.[1] ?? '';
    const withoutStack = text.split('\n    at ')[0].replace(/\s+/g, ' ');
    return `${basename(name)}${line} ${withoutStack.slice(0, 260)}\n`;
  });
}
