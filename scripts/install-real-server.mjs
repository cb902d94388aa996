// Installs nats-streaming-server, nats-server and stan-bench (for the benchmarks) into .cache/bin, and prints their paths.
// Needs Go. With micromamba, it also installs MongoDB into .cache/mongodb, and with `--mysql` MySQL into .cache/mysql.
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { installProgram } from './install-program.mjs';
import { defaultServers } from './stacks.mjs';

const { mysql } = parseArgs({ options: { mysql: { type: 'boolean' } } }).values;
const cache = join(import.meta.dirname, '..', '.cache');

try {
  for (const name of ['stan', 'nats']) console.log(installProgram(name, defaultServers[name], cache));
  console.log(installProgram('stan-bench', '0.10.4', cache));
} catch (error) {
  console.error(error.message);
  process.exit(1);
}
// Only the tests of one event store need each database, so a failure here does not fail the script.
for (const name of mysql ? ['mongodb', 'mysql'] : ['mongodb']) {
  try {
    console.log(installProgram(name, defaultServers[name], join(cache, name)));
  } catch (error) {
    console.log(`${error.message} The tests that need it are skipped, unless there is one on the PATH.`);
  }
}
