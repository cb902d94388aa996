import { expect, it } from 'vitest';
import { jetstream } from 'nestjs-stan/jetstream';
import { emitAll, listenerFor, upTo } from '../../support/contract.js';
import { readSnippets } from '../../support/manual.js';
import { runCommand } from '../../support/run-command.js';
import { startServiceApp } from '../../support/service-app.js';
import { startStanClient } from '../../support/stan-app.js';
import { eventually } from '../../support/wait.js';
import { MigrationFixture } from './fixture.js';

it('a handler with its own group runs each event once if the steps of the guide move it there and back', async () => {
  const snippet = readSnippets('stan/migrating-to-jetstream.md', '3. Move each service');
  const migration = await MigrationFixture.start('real');
  const { url, clusterId, monitoringUrl } = migration.stan;
  const stan = { url, clusterId, monitoringUrl, cliEnv: { NATS_TO_URL: migration.natsUrl } };
  const run = async (command: string): Promise<string> => {
    const { exitCode, out, err } = await runCommand(stan, ...command.split(/\s+/));
    expect(exitCode, `${command}: ${out}${err}`).toBe(0);
    return out;
  };
  const [booked, mailed]: number[][] = [[], []];
  const controllers = [
    listenerFor('paid', {}, (id) => void booked.push(id)),
    listenerFor('paid', { queueGroup: 'mail', durableName: 'mail' }, (id) => void mailed.push(id)),
  ];
  const client = await startStanClient(stan);
  const handleUpTo = async (count: number, broker) => {
    const orders = await startServiceApp(broker, { options: { service: 'orders' }, controllers });
    await emitAll(client, 'paid', upTo(count).slice(-10));
    await eventually(() => [booked, mailed].every((ids) => ids.includes(count - 1)), { timeoutMs: 30_000 });
    await orders.close();
    expect([booked, mailed]).toEqual([upTo(count), upTo(count)]);
  };
  await handleUpTo(10, stan);
  await migration.startCopying();

  expect(await run('migrate status --wait')).toMatch(/^mail +on STAN/m);
  expect(await run('migrate service orders')).toMatch(
    /other queue groups, run "migrate service".*\nnext: start orders/,
  );
  await run(snippet('migrate service mail'));
  await handleUpTo(20, { url: migration.natsUrl, driver: jetstream() });

  expect(await run(snippet('migrate back'))).toMatch(/other queue groups, run "migrate back".*\nnext: start orders/);
  await run('migrate back mail');
  await handleUpTo(30, stan);
});
