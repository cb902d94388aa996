/**
 * `node migrate-and-die.mjs DIRECTORY [STEP]` opens the store, and kills this process at a step: before or after a call
 * that changes files. Without a step it prints the names of all steps in order.
 */
import files from 'node:fs/promises';
import { syncBuiltinESMExports } from 'node:module';
import { DatabaseSync } from 'node:sqlite';

const [, , directory, killAt] = process.argv;
const steps = [];

function pass(name) {
  steps.push(name);
  if (steps.length === Number(killAt)) process.kill(process.pid, 'SIGKILL');
}

/** The middle of a call is also a step, since its write may be partial. */
function withSteps(object, name) {
  const call = object[name];
  object[name] = async (...args) => {
    pass(name);
    const result = call.apply(object, args);
    pass(name);
    await result;
    pass(name);
    return result;
  };
}

for (const name of ['link', 'rename', 'rm', 'writeFile']) withSteps(files, name);
syncBuiltinESMExports();

const { exec } = DatabaseSync.prototype;
DatabaseSync.prototype.exec = function (sql) {
  pass(sql);
  exec.call(this, sql);
  pass(sql);
};

const { FileStore } = await import('nestjs-stan/broker');
const store = new FileStore({ directory });
await store.open();
process.stdout.write(JSON.stringify(steps));
process.exit(0);
