// @module-tag long
import { ServerStan } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { expect, it } from 'vitest';
import { emitAll, listenerFor, upTo } from '../../support/contract.js';
import type { RealServer } from '../../support/real-server.js';
import { runCommand } from '../../support/run-command.js';
import { startServiceApp } from '../../support/service-app.js';
import { startStanClient } from '../../support/stan-app.js';
import { eventually, quietFor } from '../../support/wait.js';
import { MigrationFixture } from './fixture.js';

const patient = { timeoutMs: 60_000 };

it('a service with two groups and a pause moves there and back under load, and runs each event once', async ({
  annotate,
}) => {
  const { stan, nats, run, start, client, booked, mailed, refunded, migration } = await createOrders();
  let [published, isLoaded] = [0, true];
  const load = (async () => {
    for (; isLoaded; published += 1) {
      await Promise.all(['paid', 'refunded'].map((subject) => client.emitAsync(subject, published)));
      await quietFor(10);
    }
  })();
  const makeProgress = () => {
    const target = published + 50;
    return eventually(() => booked.includes(target) && mailed.includes(target), patient);
  };

  const onStan = await start(stan);
  await migration.startCopying();
  await makeProgress();
  await onStan.close();
  await run('migrate status --wait');
  await run('migrate service orders');

  const onJetStream = await start(nats);
  await makeProgress();
  await run(`pause refunded --service orders --driver jetstream --servers ${nats.url}`);
  await eventually(() => onJetStream.server.subscriptions().some(({ state }) => state === 'paused'), patient);
  const refundedAtPause = refunded.length;
  await makeProgress();
  await onJetStream.close();
  await run('migrate back orders');

  await start(stan);
  await makeProgress();
  expect(refunded).toHaveLength(refundedAtPause);
  await run('resume refunded --service orders');
  isLoaded = false;
  await load;
  await eventually(() => [booked, mailed, refunded].every((ids) => new Set(ids).size === published), patient);
  await annotate(
    JSON.stringify({ published, booked: booked.length, mailed: mailed.length, refunded: refunded.length }),
  );
  for (const ids of [booked, mailed, refunded]) expect(ids.toSorted((a, b) => a - b)).toEqual(upTo(published));
});

it('the durables of a moved service wait on STAN, through a pause and a resume, until migrate back', async () => {
  const { stan, run, start, client, booked, mailed } = await createMovedOrders();
  const { server } = await start(stan);
  await run('pause refunded --service orders');
  await server.resume({ subject: 'refunded' });
  await client.emitAsync('paid', 10);
  await quietFor(1_000);
  expect([booked, mailed]).toEqual([upTo(10), upTo(10)]);
  expect(server.problems()).toContainEqual(expect.stringMatching(/"paid" has moved.*migrate back orders/));

  await run('migrate back orders');
  await eventually(() => expect([booked, mailed]).toEqual([upTo(11), upTo(11)]), patient);
  expect(server.problems()).toEqual([]);
});

it('if one group moves back, the others keep waiting on STAN', async () => {
  const { stan, run, start, client, booked, mailed } = await createMovedOrders();
  await run('migrate back orders/mail');
  await start(stan);
  await client.emitAsync('paid', 10);
  await eventually(() => expect(mailed).toEqual(upTo(11)), patient);
  expect(booked).toEqual(upTo(10));
});

it('if JetStream is gone, migrate back --without-jetstream resumes where the move began', async () => {
  const { stan, run, start, booked, migration } = await createMovedOrders();
  await migration.nats.kill();
  await start(stan);
  expect(await run('migrate back orders --without-jetstream')).toMatch(/^paid mail: resumes after event 0$/m);
  await eventually(() => expect(booked).toEqual([...upTo(10), ...upTo(10)]), patient);
});

it('after STAN has restarted empty, migrate back returns both groups and a pause from before the move', async () => {
  const { stan, nats, run, start, client, booked, mailed, migration } = await createOrders();
  await (await start(stan)).close();
  await run('pause refunded --service orders');
  await migration.startCopying();
  await run('migrate status --wait');
  await run('migrate service orders');
  await client.close();
  await (migration.stan as RealServer).restart({ state: 'lost' });
  const moved = await start(nats);
  const publisher = await startStanClient(stan);
  await emitAll(publisher, 'paid', upTo(10));
  await eventually(() => booked.length === 10 && mailed.length === 10, patient);
  await moved.close();

  await run('migrate back orders');
  const { server } = await start(stan);
  await publisher.emitAsync('paid', 10);
  await eventually(() => booked.includes(10) && mailed.includes(10), patient);
  const paused = server.subscriptions().flatMap(({ subject, state }) => (state === 'paused' ? subject : []));
  expect({ booked, mailed, paused }).toEqual({ booked: upTo(11), mailed: upTo(11), paused: ['refunded'] });
});

/** The service has moved, has handled ten events on JetStream, and is stopped. */
async function createMovedOrders() {
  const orders = await createOrders();
  const { stan, nats, run, start, client, booked, mailed, migration } = orders;
  await (await start(stan)).close();
  await migration.startCopying();
  await run('migrate status --wait');
  await run('migrate service orders');
  const moved = await start(nats);
  await emitAll(client, 'paid', upTo(10));
  await eventually(() => booked.length === 10 && mailed.length === 10, patient);
  await moved.close();
  return orders;
}

/** The service `orders`, whose handler of mails has its own group. */
async function createOrders() {
  const migration = await MigrationFixture.start('real');
  const { url, clusterId, monitoringUrl } = migration.stan;
  const stan = { url, clusterId, monitoringUrl, cliEnv: { NATS_TO_URL: migration.natsUrl } };
  const nats = { url: migration.natsUrl, driver: jetstream() };
  const run = async (command: string): Promise<string> => {
    const { exitCode, out, err } = await runCommand(stan, ...command.split(' '));
    expect(exitCode, `${command}: ${out}${err}`).toBe(0);
    return out;
  };
  const [booked, mailed, refunded]: number[][] = [[], [], []];
  const controllers = [
    listenerFor('paid', {}, (id) => void booked.push(id)),
    listenerFor('paid', { queueGroup: 'mail', durableName: 'mail' }, (id) => void mailed.push(id)),
    listenerFor('refunded', {}, (id) => void refunded.push(id)),
  ];
  const start = async (broker) => {
    const { app, close } = await startServiceApp(broker, { options: { service: 'orders' }, controllers });
    return { close, server: app.get(ServerStan) };
  };
  return { migration, stan, nats, run, start, client: await startStanClient(stan), booked, mailed, refunded };
}
