import { jetstreamManager } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';
import type { StanSubscriptionOptions } from 'nestjs-stan';
import { NonRetriableException } from 'nestjs-stan';
import { StanAdmin } from 'nestjs-stan/admin';
import { jetstream } from 'nestjs-stan/jetstream';
import { describe, expect, it } from 'vitest';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { listenerFor } from '../support/contract.js';
import { startNatsWithConfig } from '../support/nats-config.js';
import { startServiceApp } from '../support/service-app.js';
import { eventually } from '../support/wait.js';

const mebibyte = 1_024 * 1_024;

const startAccount = (limits: string) =>
  startNatsWithConfig(
    `accounts { SHOP { jetstream { ${limits} }, users: [{ user: shop, password: shop }] } }\nno_auth_user: shop`,
  );

function startOrders(broker: Parameters<typeof startServiceApp>[0], options: StanSubscriptionOptions = {}) {
  const fail = () => {
    throw new NonRetriableException('the price is missing');
  };
  return startServiceApp(broker, {
    options: { service: 'orders' },
    controllers: [listenerFor('placed', options, fail)],
  });
}

describe("an account's stream quota", () => {
  it('goes to dead letters before pauses and replays', async () => {
    const { server, client } = await startOrders(await startAccount('max_streams: 2'));
    expect(server.problems()).toEqual([expect.stringMatching(/^pauses/), expect.stringMatching(/cannot be replayed/)]);
    const deadLettered = new Promise((resolve) => server.on('deadLettered', resolve));
    await client.emitAsync('placed', 1);
    await expect(deadLettered).resolves.toMatchObject({ deadLetterSubject: 'orders:dead' });
  });

  it('causes a warning at the start if no stream is left for dead letters', async () => {
    const { server, log } = await startOrders(await startAccount('max_streams: 1'));
    const problem = expect.stringMatching(/dead letters cannot be stored: .*"orders:dead".*maximum number of streams/);
    expect(server.problems()).toContainEqual(problem);
    expect(log).toContainEqual({ level: 'warn', text: problem });
  });

  it.each([
    ['stream', 'max_streams: 5', undefined],
    ['bytes', `max_file: ${350 * mebibyte}`, 100 * mebibyte],
  ])(
    'keeps its last %s for a published subject, unless a rate limit needs the waiting stream',
    async (_, limits, maxBytes) => {
      const driver = jetstream({ stream: { maxBytes } });
      const { server, client, log } = await startOrders(
        { ...(await startAccount(limits)), driver },
        { backoffMs: [1_000] },
      );
      await client.emitAsync('shipped', 1);
      expect(server.problems()).toEqual([]);
      expect(log.filter(({ level }) => level === 'warn').map(({ text }) => text)).toEqual([
        expect.stringMatching(
          /backoffMs counts every delivery.*only one more stream.*raise the account's limits, or add \{/,
        ),
      ]);
      const limited = await startOrders({ ...(await startAccount(limits)), driver }, { rateLimit: { perSecond: 1 } });
      expect(limited.server.problems()).toEqual([]);
    },
  );

  it('goes to the optional waiting stream if a published subject still fits', async () => {
    const { client, log } = await startOrders(await startAccount('max_streams: 6'), { backoffMs: [1_000] });
    await client.emitAsync('shipped', 1);
    expect(log.filter(({ level }) => level === 'warn')).toEqual([]);
  });

  it('is barely used by the streams for pauses and replays, and a restart does not raise their limits', async () => {
    const account = await startAccount(`max_file: ${300 * mebibyte}`);
    const driver = jetstream({ stream: { maxBytes: 100 * mebibyte }, existing: 'update' });
    await (await startOrders({ ...account, driver })).close();
    const { server, log } = await startOrders({ ...account, driver });
    expect(server.problems()).toEqual([]);
    expect(log.filter(({ level }) => level === 'warn')).toEqual([]);

    const nats = await connect({ servers: account.url });
    cleanUpAfterTest(() => nats.close());
    const streams = await (await jetstreamManager(nats)).streams.list().next();
    expect(Object.fromEntries(streams.map(({ config }) => [config.subjects[0], config.max_bytes / mebibyte]))).toEqual({
      placed: 100,
      'orders:dead': 100,
      'orders:control': 4,
      'orders:dead.replay': 32,
    });
  });
});

it('rejects a replay that the small replay stream would drop for lack of a consumer', async () => {
  const account = await startAccount('max_streams: 10');
  const driver = jetstream({ stream: { maxBytes: 100 * mebibyte } });
  const app = await startOrders({ ...account, driver });
  let count = 0;
  app.server.on('deadLettered', () => (count += 1));
  for (const value of [1, 2]) await app.client.emitAsync('placed', value);
  await eventually(() => count === 2);
  await app.close();
  const admin = new StanAdmin({ servers: account.url, driver });
  cleanUpAfterTest(() => admin.close());
  const replay = (sequence: number) => admin.deadLetters.replay({ service: 'orders', sequences: [sequence] });
  await expect(replay(1)).resolves.toMatchObject({ done: 1 });

  const nats = await connect({ servers: account.url });
  cleanUpAfterTest(() => nats.close());
  const { streams, consumers } = await jetstreamManager(nats);
  const stream = await streams.find('orders:dead.replay');
  for await (const { name } of consumers.list(stream)) await consumers.delete(stream, name);
  await expect(replay(2)).rejects.toThrow(/has no consumer for .*orders/);
  expect((await admin.deadLetters.list({ service: 'orders' })).items).toMatchObject([{ sequence: 2 }]);
});

it("stores a dead letter in parts if it exceeds its stream's max_msg_size", async () => {
  const account = await startAccount('max_streams: 10');
  const nats = await connect({ servers: account.url });
  cleanUpAfterTest(() => nats.close());
  const { streams } = await jetstreamManager(nats);
  await streams.add({ name: 'dead', subjects: ['orders:dead'], max_msg_size: 2_000 });
  const { server, client } = await startOrders(account);
  const deadLettered = new Promise((resolve) => server.on('deadLettered', resolve));
  await client.emitAsync('placed', 'x'.repeat(10_000));
  await deadLettered;
  expect((await streams.info('dead')).state.messages).toBeGreaterThan(5);
});
