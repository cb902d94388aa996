// A vitest reporter that lists the slowest files and the time of each project. `.ci/run` collects the projects' lines from
// TEST_TIMES_FILE for its summary.
import { appendFileSync } from 'node:fs';

const maxFilesShown = 8;

export default class TimingReporter {
  onTestRunEnd(modules) {
    if (modules.length === 0) return;
    const files = modules
      .map((module) => {
        const { setupDuration, collectDuration, duration } = module.diagnostic();
        const seconds = (setupDuration + collectDuration + duration) / 1000;
        return { project: module.project.name, path: module.relativeModuleId, seconds };
      })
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
    if (process.env.TEST_TIMES_FILE) appendFileSync(process.env.TEST_TIMES_FILE, projects.join(''));
  }
}

function formatRow(seconds, text) {
  return `${seconds.toFixed(1).padStart(9)} s  ${text}\n`;
}
