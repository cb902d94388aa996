// Starts the built app against a closed port. It must get as far as connecting.
const { spawn } = require('node:child_process');

const child = spawn(process.execPath, [process.argv[2]], { env: { ...process.env, NATS_URL: 'nats://127.0.0.1:1' } });
let output = '';
const look = (chunk) => {
  output += chunk;
  if (/127\.0\.0\.1:1/.test(output)) child.kill('SIGKILL');
};
child.stdout.on('data', look);
child.stderr.on('data', look);
// In the gate this runs at the lowest priority, and may get no CPU time for minutes.
const late = setTimeout(() => child.kill('SIGKILL'), 900_000);
child.once('exit', () => {
  clearTimeout(late);
  if (/127\.0\.0\.1:1/.test(output)) return;
  console.error(output || 'it said nothing');
  process.exitCode = 1;
});
