// A Vitest reporter that lists the slowest files and the time of each project. For a step of .ci/run or .ci/long, it also
// appends a line for each test and the time of each file to TEST_REPORT_FILE, and prints each failure as soon as its file
// has finished.
import { appendFileSync } from 'node:fs';

const maxFilesShown = 8;

export default class TestReporter {
  onTestModuleEnd(module) {
    if (!process.env.TEST_REPORT_FILE) return;
    const file = `${module.project.name} ${module.relativeModuleId}`;
    for (const suite of [module, ...module.children.allSuites()])
      for (const error of suite.errors()) record('failed', file, describeError(error, module));
    for (const test of module.children.allTests()) {
      const { state, errors, note } = test.result();
      record(state, `${file} > ${test.fullName}`, errors?.[0] ? describeError(errors[0], module) : note);
    }
    record('took', `${Math.round(getSeconds(module))} s ${file}`);
  }

  onTestRunEnd(modules, unhandledErrors) {
    // These fail the run without failing a test, so the summary would otherwise show only an exit code.
    if (process.env.TEST_REPORT_FILE)
      for (const error of unhandledErrors)
        record('failed', `unhandled error in ${error.VITEST_TEST_PATH ?? 'Vitest'}`, describeUnhandled(error));
    if (modules.length === 0) return;
    const files = modules
      .map((module) => ({ project: module.project.name, path: module.relativeModuleId, seconds: getSeconds(module) }))
      .sort((a, b) => b.seconds - a.seconds);
    const slowest = files
      .slice(0, maxFilesShown)
      .map((file) => formatRow(file.seconds, `${file.project}: ${file.path}`));
    const projects = [...new Set(files.map(({ project }) => project))].sort().map((name) => {
      const own = files.filter(({ project }) => project === name);
      const seconds = own.reduce((sum, file) => sum + file.seconds, 0);
      return formatRow(seconds, `${name} (files: ${own.length})`);
    });
    console.log(` Slowest files\n${slowest.join('')}\n Time per suite, summed over its files\n${projects.join('')}`);
  }
}

function getSeconds(module) {
  const { setupDuration, collectDuration, duration } = module.diagnostic();
  return (setupDuration + collectDuration + duration) / 1000;
}

function record(state, title, detail) {
  const line = `${state} ${title}${detail ? `: ${detail}` : ''}`.replace(/[\s\p{Cc}]+/gu, ' ').slice(0, 700);
  appendFileSync(process.env.TEST_REPORT_FILE, `${line}\n`);
  if (state === 'failed') console.log(line);
}

function describeError({ message, stacks }, module) {
  const frame = stacks?.find(({ file }) => file === module.moduleId);
  return frame ? `line ${frame.line}: ${message}` : message;
}

function describeUnhandled({ stack, message, cause }) {
  return `${stack ?? message}${cause?.message ? `; caused by: ${cause.message}` : ''}`;
}

function formatRow(seconds, text) {
  return `${seconds.toFixed(1).padStart(9)} s  ${text}\n`;
}
