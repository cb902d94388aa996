import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { StanAdmin } from 'nestjs-stan/admin';
import { expect, it } from 'vitest';
import { runAdvice, startBystander } from '../support/advice.js';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { startNatsWithConfig } from '../support/nats-config.js';
import { startStanClient } from '../support/stan-app.js';
import { eventually } from '../support/wait.js';

const program = join(import.meta.dirname, '../support/processes/crashing-member.mjs');
const patiently = { timeoutMs: 60_000 };

/** Keeps one instance running, as Kubernetes does. */
async function startService() {
  const { url, driver } = await startNatsWithConfig('');
  const service = { output: '', child: undefined };
  const start = () => {
    service.child = spawn(process.execPath, [program, url], { stdio: ['ignore', 'pipe', 'inherit'] });
    service.child.stdout.on('data', (text) => (service.output += text));
    service.child.once('exit', start);
  };
  start();
  cleanUpAfterTest(() => void service.child.off('exit', start).kill('SIGKILL'));
  await eventually(() => service.output.includes('ready'), patiently);
  const admin = new StanAdmin({ servers: url, driver });
  cleanUpAfterTest(() => admin.close());
  const broker = { url, driver, clusterId: 'none', cliEnv: { NATS_DRIVER: 'jetstream' } };
  return { service, admin, broker, client: await startStanClient({ url, driver }) };
}

const findCrashLoops = ({ findings }) => findings.filter(({ rule }) => rule === 'crash-loop');

it('an event that crashes its service is a finding, whose remedy ends the loop', async () => {
  const { admin, broker, client } = await startService();
  await client.emitAsync('pdf.invoice', 'fine');
  await eventually(async () => (await admin.overview()).subscriptions[0].unacked === 0, patiently);
  const bystander = await startBystander(broker, 'pdf.report');
  await bystander.emit('huge');
  const overview = await eventually(async () => {
    const found = await admin.overview();
    return findCrashLoops(found).length > 0 && found;
  }, patiently);
  const event = { subject: 'pdf.report', sequence: 2 };
  const remedy = expect.stringContaining('dead-letters add pdf.report --service pdf --sequence 2');
  expect(findCrashLoops(overview)).toMatchObject([{ severity: 'error', service: 'pdf', event, remedy }]);
  expect(overview.subscriptions).toMatchObject([{ state: 'failing' }, { state: 'ok' }]);

  await runAdvice(broker, findCrashLoops(overview)[0].remedy);
  await eventually(
    async () =>
      expect((await admin.overview()).findings).toContainEqual(expect.objectContaining({ rule: 'dead-letters' })),
    patiently,
  );
  await eventually(async () => expect(findCrashLoops(await admin.overview())).toEqual([]));
  await bystander.expectEachEventOnce();
}, 120_000);

it('a deferred event that deploys have made every instance forget is no crash loop', async () => {
  const { service, admin, client } = await startService();
  await client.emitAsync('pdf.invoice', 'later');
  await eventually(() => service.output.includes('deferred'));
  for (let deploy = 0; deploy < 2; deploy += 1) {
    service.output = '';
    service.child.kill('SIGTERM');
    await once(service.child, 'exit');
    await eventually(() => service.output.includes('ready'), patiently);
    await client.emitAsync('pdf.invoice', 'fine');
    // The first observation also lasts until the event is old.
    for (let round = 0; round < 3 - deploy; round += 1) expect(findCrashLoops(await admin.overview())).toEqual([]);
  }
}, 120_000);
