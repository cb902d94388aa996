// stan.java: Maven Central has its sources without the tests, so the repository is needed.
import { copyFileSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { additions, clonedSources, freshCopy, run } from './work-folder.mjs';

const quiet = ['--quiet', '--batch-mode', '--no-transfer-progress'];

export const javaSuite = {
  name: 'stan.java',
  ports: [],
  prepare({ suiteDir }) {
    const source = clonedSources('stan.java', suiteDir, 'Maven Central has no jar of its tests');
    const folder = freshCopy('stan.java', source);
    copyFileSync(join(additions, 'java', 'pom.xml'), join(folder, 'pom.xml'));
    patchServerStart(join(folder, 'src/test/java/io/nats/streaming/NatsStreamingTestServer.java'));
    run('mvn', [...quiet, 'test-compile'], { cwd: folder });
    return folder;
  },
  test({ folder, env, log, only }) {
    const reports = join(folder, 'target', 'surefire-reports');
    rmSync(reports, { recursive: true, force: true });
    const chosen = only ? [`-Dtest=${only.map((name) => name.replace('.', '#')).join(',')}`] : [];
    run('mvn', [...quiet, ...chosen, 'surefire:test'], { cwd: folder, env, mayFail: true, log, minutes: 20 });
    const files = readdirSync(reports).filter((file) => file.endsWith('.xml'));
    return new Map(files.flatMap((file) => outcomesOf(readFileSync(join(reports, file), 'utf8'))));
  },
};

/** Parses `<testcase name="…" classname="…" …/>`, which has a child element for each failure. */
function outcomesOf(xml) {
  const cases = xml.matchAll(/<testcase name="([^"]+)" classname="([^"]+)"[^>]*?(?:\/>|>([\s\S]*?)<\/testcase>)/g);
  return [...cases].map(([, name, className, inside = '']) => {
    const isFailed = /<(?:failure|error)\b/.test(inside);
    const isSkipped = inside.includes('<skipped');
    return [`${className.split('.').at(-1)}.${name}`, isFailed ? 'failed' : isSkipped ? 'skipped' : 'passed'];
  });
}

/** The suite gives a server one second to start, which fails on a busy machine. This also waits for the port. */
function patchServerStart(file) {
  const text = readFileSync(file, 'utf8');
  const endOfWait = '} while(!this.process.isAlive() && tries > 0);';
  if (!text.includes(endOfWait)) throw new Error(`${file} is not as expected: no loop that waits for the server`);
  const waitForPort = `
    for (int attempt = 0; attempt < 100 && this.process.isAlive(); attempt++) {
      try (java.net.Socket probe = new java.net.Socket("127.0.0.1", this.port)) {
        break;
      } catch (IOException refused) {
        java.util.concurrent.locks.LockSupport.parkNanos(100_000_000);
      }
    }`;
  writeFileSync(file, text.replace(endOfWait, endOfWait + waitForPort));
}
