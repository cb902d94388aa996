// Compiles and runs the nemesis, the random fault test: `node scripts/nemesis.mjs --minutes 2`. Its options are listed in
// test/faults/nemesis/main.ts. Needs dist/.
import { execSync, spawnSync } from 'node:child_process';
import { join } from 'node:path';

const options = { cwd: join(import.meta.dirname, '..'), stdio: 'inherit' };
execSync('node scripts/tsc.mjs -p tsconfig.check.json --noCheck --outDir .cache/nemesis', options);
const args = ['--enable-source-maps', '.cache/nemesis/test/faults/nemesis/main.js', ...process.argv.slice(2)];
process.exitCode = spawnSync(process.execPath, args, options).status ?? 1;
