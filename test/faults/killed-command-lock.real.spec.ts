// On JetStream, the lock of a command is a consumer, which the server removes once nobody pulls from it.
import { jetstreamManager } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';
import { StanAdmin } from 'nestjs-stan/admin';
import { jetstream } from 'nestjs-stan/jetstream';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { createDeadLetterBytes } from '../support/dead-letters.js';
import { startRealServer } from '../support/real-server.js';
import { startTcpProxy } from '../support/tcp-proxy.js';
import { eventually, latch, quietFor } from '../support/wait.js';

const queue = 'orders:dead';

/** Starts a replay that stays in its editor, and waits until its lock has an unacked message. */
async function holdLock() {
  const server = await startRealServer({ kind: 'jetstream' });
  const proxy = await startTcpProxy(() => server.port);
  const operator = await connect({ servers: server.url });
  cleanUpAfterTest(() => operator.close());
  const manager = await jetstreamManager(operator);
  await manager.streams.add({ name: 'dead', subjects: [queue] });
  const addDeadLetter = () => manager.jetstream().publish(queue, createDeadLetterBytes({}));
  await addDeadLetter();
  const [holder, rival] = [proxy.url, server.url].map((servers) => new StanAdmin({ servers, driver: jetstream() }));
  cleanUpAfterTest(() => Promise.all([holder.close(), rival.close()]));

  const [isEditing, edited] = [latch(), latch<Buffer>()];
  const edit = () => (isEditing.open(), edited.promise);
  const finish = () => edited.open(Buffer.from('{}'));
  const replay = holder.deadLetters.replay({ queue, sequences: [1], target: 'subject', by: 'ada', edit });
  replay.catch(() => undefined);
  cleanUpAfterTest(finish);
  await isEditing.wait();
  await addDeadLetter();
  await addDeadLetter();
  const listLocks = async () =>
    (await manager.consumers.list('dead').next()).filter(({ name }) => name.includes('dead-letters'));
  await eventually(async () => (await listLocks())[0]?.num_ack_pending === 1);
  const drop = () => rival.deadLetters.drop({ queue, sequences: [2] });
  return { proxy, operator, rival, replay, finish, listLocks, drop };
}

it('the lock of a killed replay ends as soon as its error says', async () => {
  const { proxy, listLocks, drop } = await holdLock();
  proxy.refuse();
  proxy.cut();
  const refusal = await drop().catch((error: unknown) => error);
  await eventually(async () => (await listLocks()).length === 0, { what: 'the end of the lock', timeoutMs: 15_000 });
  expect(refusal).toMatchObject({ code: 'STAN_LOCKED', message: expect.stringMatching(/^ada .* within 15 s$/) });
  expect(await drop()).toMatchObject({ done: 1 });
});

it('a live replay keeps its lock, which causes no finding and no advisory', async () => {
  const { operator, rival, replay, finish, listLocks, drop } = await holdLock();
  const advisories = operator.subscribe('$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.>');
  const listRules = async () => (await rival.overview()).findings.map(({ rule }) => rule);
  await quietFor(25_000);
  await expect(drop()).rejects.toMatchObject({ code: 'STAN_LOCKED' });
  expect(advisories.getReceived()).toBe(0);
  const whileLocked = await listRules();

  finish();
  expect(await replay).toMatchObject({ done: 1 });
  expect(await listLocks()).toEqual([]);
  expect(await listRules()).toEqual(expect.arrayContaining(whileLocked));
});
