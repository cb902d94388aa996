// @module-tag long
import { StanRecordBuilder } from 'nestjs-stan';
import { describe, expect, it, vi } from 'vitest';
import { copyChannels } from '../../../lib/migrate/copy/copy-channels.js';
import type { CopyProgress } from '../../../lib/migrate/copy/copy-channels.js';
import { toStreamName } from '../../../lib/drivers/jetstream/streams/jetstream-streams.js';
import { openCaughtUpStreams } from '../../../lib/migrate/open-streams.js';
import { planMove } from '../../../lib/migrate/plan-move.js';
import { requestProblems } from '../../../lib/migrate/endpoints/copier-problems.js';
import { findCopiedStream, updateCopiedStream } from '../../../lib/migrate/endpoints/copied-stream.js';
import { verifyCopy } from '../../../lib/migrate/verify-copy.js';
import type { VerifiedChannel } from '../../../lib/migrate/verify-copy.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { startStanClient } from '../../support/stan-app.js';
import { fresh } from '../../support/fresh.js';
import { eventually, quietFor } from '../../support/wait.js';
import { MigrationFixture, publish } from './fixture.js';

const notes: string[] = [];

function copyOnce(migration: MigrationFixture): Promise<CopyProgress> {
  notes.length = 0;
  return migration.run((endpoints) =>
    copyChannels(endpoints, {
      once: true,
      replicas: 1,
      signal: new AbortController().signal,
      onProgress: () => undefined,
      onWarning: (note) => notes.push(note),
    }),
  );
}

const getStream = (migration: MigrationFixture, channel: string) =>
  migration.run(({ jetstream }) => findCopiedStream(jetstream, channel));

async function verified(migration: MigrationFixture): Promise<VerifiedChannel[]> {
  const channels: VerifiedChannel[] = [];
  await migration.run((endpoints) => verifyCopy(endpoints, (channel) => channels.push(channel)));
  return channels;
}

describe('copying a channel', () => {
  it('keeps sequences, payloads and headers, and resumes where it stopped', async () => {
    const migration = await MigrationFixture.start('embedded');
    const channel = fresh('ticket:created');
    const client = await startStanClient(migration.stan);
    await client.emitAsync(
      channel,
      new StanRecordBuilder({ price: 20 }).setId('one').setHeader('tenant', 'a b').build(),
    );
    const driver = await migration.stanDriver(fresh('publisher'));
    await publish(driver, channel, 300);
    expect(await copyOnce(migration)).toMatchObject({ copied: 301, behind: 0, problems: [] });
    await publish(driver, channel, 50);
    expect(await copyOnce(migration)).toMatchObject({ copied: 50, behind: 0 });
    expect(await getStream(migration, channel)).toMatchObject({
      firstSequence: 1,
      lastSequence: 351,
      stage: 'copying',
    });
    const none = { missing: [], missingCount: 0, droppedCount: 0, different: [], differentCount: 0 };
    expect(await verified(migration)).toEqual([{ channel, equal: 351, ...none }]);
    await driver.close();
  });

  it('keeps publishers of other channels out of the copy, whatever their subjects', async () => {
    const migration = await MigrationFixture.start('embedded');
    const channel = fresh('ticket:created');
    const others = ['m', 'gap', 'fence'].map((kind) => `_migrate.${toStreamName(channel)}.${kind}`);
    const driver = await migration.stanDriver(fresh('publisher'));
    for (const name of [channel, ...others]) await publish(driver, name, 5);
    expect(await copyOnce(migration)).toMatchObject({ copied: 20, problems: [] });
    await migration.run(async (endpoints) => {
      const { connection } = endpoints.jetstream;
      // A publisher that was switched to JetStream too early.
      for (const name of others) await expect(connection.request(name, '')).rejects.toThrow('no responders');
      await openCaughtUpStreams(endpoints);
      for (const name of [channel, ...others])
        expect((await connection.request(name, '')).json()).toEqual({ stream: toStreamName(name), seq: 6 });
    });
  });

  it('resumes a copy that an older version started', async () => {
    const migration = await MigrationFixture.start('embedded');
    const channel = fresh('ticket:created');
    const driver = await migration.stanDriver(fresh('publisher'));
    await publish(driver, channel, 5);
    await copyOnce(migration);
    const start = `_migrate.${toStreamName(channel)}`;
    const subjects = [`${start}.m`, `${start}.gap`];
    await migration.run(async ({ jetstream }) => {
      const stream = await findCopiedStream(jetstream, channel);
      const changes = { subjects, subject_transform: { src: subjects[0], dest: channel } };
      if (stream !== undefined) await updateCopiedStream(jetstream, stream, changes);
    });
    await publish(driver, channel, 5);
    expect(await copyOnce(migration)).toMatchObject({ copied: 5, problems: [] });
    expect(await getStream(migration, channel)).toMatchObject({ lastSequence: 10, config: { subjects } });
    await migration.run((endpoints) => openCaughtUpStreams(endpoints));
    expect(await getStream(migration, channel)).toMatchObject({ stage: 'open', copiedTo: 10 });
  });

  it('keeps the headers of events that arrive during a JetStream restart', async () => {
    const migration = await MigrationFixture.start('embedded');
    const channel = fresh('ticket:created');
    const client = await startStanClient(migration.stan);
    await migration.startCopying();
    const emit = (id: string) => client.emitAsync(channel, new StanRecordBuilder({ price: 20 }).setId(id).build());
    await emit('one');
    await migration.waitUntilCaughtUp(channel);
    await migration.nats.kill();
    await emit('two');
    await quietFor(500);
    await migration.nats.start();
    await migration.waitUntilCaughtUp(channel);
    const { message } = await migration.run(({ jetstream }) =>
      jetstream.request<{ message: { hdrs: string } }>(`STREAM.MSG.GET.${toStreamName(channel)}`, { seq: 2 }),
    );
    expect(Buffer.from(message.hdrs, 'base64').toString()).toMatch(/Stan-Headers: [^]*Stan-Timestamp: /);
  });

  it('skips the sequences of events that STAN dropped before they were copied', async () => {
    const migration = await MigrationFixture.start('real', { args: ['-mm', '100'] });
    const channel = fresh('ticket:created');
    const driver = await migration.stanDriver(fresh('publisher'));
    await publish(driver, channel, 150);
    await copyOnce(migration);
    expect(await getStream(migration, channel)).toMatchObject({ firstSequence: 51, lastSequence: 150, messages: 100 });
    await publish(driver, channel, 250);
    await copyOnce(migration);
    expect(await getStream(migration, channel)).toMatchObject({ firstSequence: 51, lastSequence: 400, messages: 200 });
    expect(notes).toEqual([expect.stringContaining('has dropped events 151 to 300')]);
    expect(await verified(migration)).toMatchObject([{ equal: 100, missing: [], different: [] }]);
    await driver.close();
  });

  it('expires the copied events when they would have expired on STAN', async () => {
    const migration = await MigrationFixture.start('real', { args: ['-ma', '4s'] });
    const channel = fresh('ticket:created');
    const driver = await migration.stanDriver(fresh('publisher'));
    await publish(driver, channel, 10);
    await quietFor(1_500);
    await publish(driver, channel, 1);
    await copyOnce(migration);
    expect(await getStream(migration, channel)).toMatchObject({ lastSequence: 11, messages: 11 });
    await expect.poll(async () => (await getStream(migration, channel))?.messages, { timeout: 10_000 }).toBe(0);
    expect(await getStream(migration, channel)).toMatchObject({ lastSequence: 11 });
    await driver.close();
  });

  it('before "open", verify counts an absent copy as dropped only if its event has reached max_age on STAN', async () => {
    const migration = await MigrationFixture.start('real', { args: ['-ma', '1h'] });
    const channel = fresh('ticket:created');
    const driver = await migration.stanDriver(fresh('publisher'));
    await publish(driver, channel, 5);
    await copyOnce(migration);
    await migration.run(({ jetstream }) => jetstream.request(`STREAM.PURGE.${toStreamName(channel)}`, { seq: 3 }));
    const verifyLater = (laterMs: number) =>
      migration.run(async (endpoints) => {
        const { monitoring } = endpoints.stan;
        const server = { ...(await monitoring.serverz()), now: new Date(Date.now() + laterMs).toISOString() };
        vi.spyOn(monitoring, 'serverz').mockResolvedValue(server);
        const verified: VerifiedChannel[] = [];
        await verifyCopy(endpoints, (result) => verified.push(result));
        return verified;
      });
    expect(await verifyLater(0)).toMatchObject([{ equal: 3, missing: [1, 2], droppedCount: 0 }]);
    expect(await verifyLater(3_600_000)).toMatchObject([{ equal: 3, missing: [], droppedCount: 2 }]);
    // STAN still needs events that only the stream's shorter limit has dropped.
    await migration.run(async ({ jetstream }) => {
      const { config } = await jetstream.request(`STREAM.INFO.${toStreamName(channel)}`);
      await jetstream.request(`STREAM.UPDATE.${config.name}`, { ...config, max_age: config.max_age / 2 });
    });
    expect(await verifyLater(1_800_000)).toMatchObject([{ equal: 3, missing: [1, 2], droppedCount: 0 }]);
    await driver.close();
  });

  it('catches up if all missing events have expired on STAN', async () => {
    const migration = await MigrationFixture.start('real', { args: ['-ma', '2s'] });
    const channel = fresh('ticket:created');
    const driver = await migration.stanDriver(fresh('publisher'));
    await publish(driver, channel, 5);
    await copyOnce(migration);
    await publish(driver, channel, 5);
    await quietFor(3_000);
    expect(await copyOnce(migration)).toMatchObject({ behind: 0, problems: [] });
    expect(await getStream(migration, channel)).toMatchObject({ lastSequence: 10 });
    await driver.close();
  });

  it("keeps events as long as STAN does, even if the copier's clock is wrong", async () => {
    const migration = await MigrationFixture.start('real', { args: ['-ma', '30m'] });
    const channel = fresh('ticket:created');
    const driver = await migration.stanDriver(fresh('publisher'));
    await publish(driver, channel, 3);
    vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + 3_600_000 });
    cleanUpAfterTest(() => vi.useRealTimers());
    await copyOnce(migration);
    await quietFor(2_500);
    expect(await getStream(migration, channel)).toMatchObject({ messages: 3 });
    await driver.close();
  });

  it('stops at an event that is too large for nats-server, and continues with other channels', async () => {
    const natsConfig = 'max_payload: 10KB';
    const migration = await MigrationFixture.start('embedded', { natsConfig });
    const [channel, other] = [fresh('ticket:created'), fresh('ticket:updated')];
    const publisher = await migration.stanDriver(fresh('publisher'));
    await new Promise<void>((resolve) => publisher.publish(channel, Buffer.alloc(20_000), () => resolve(), '', 1));
    await migration.startCopying();
    await publish(publisher, other, 5);
    await migration.waitUntilCaughtUp(other);
    await eventually(async () =>
      expect(await migration.run(({ stan }) => requestProblems(stan))).toMatchObject([
        { channel, problem: expect.stringContaining('raise its max_payload') },
      ]),
    );
    const { warnings } = await migration.run((endpoints) => planMove(endpoints));
    expect(warnings).toContainEqual(expect.stringContaining('is 10240 bytes on the nats-server and 1048576 on STAN'));
  });

  it('loses nothing when the stream is full, and resumes once it has room', async () => {
    const migration = await MigrationFixture.start('real', { args: ['-mm', '0', '-mb', '0'] });
    const channel = fresh('ticket:created');
    const publisher = await migration.stanDriver(fresh('publisher'));
    await publish(publisher, channel, 20);
    await migration.startCopying({ maxBytes: 5_000 });
    await migration.waitUntilCaughtUp(channel);
    await publish(publisher, channel, 40);
    await eventually(async () =>
      expect(await migration.run(({ stan }) => requestProblems(stan))).toMatchObject([
        { channel, problem: expect.stringContaining('raise the limits of the stream') },
      ]),
    );
    await migration.run(async ({ jetstream }) => {
      const stream = await findCopiedStream(jetstream, channel);
      if (stream !== undefined) await updateCopiedStream(jetstream, stream, { max_bytes: 50_000 });
    });
    await migration.waitUntilCaughtUp(channel);
    const stream = await migration.run(({ jetstream }) => findCopiedStream(jetstream, channel));
    expect(stream).toMatchObject({ firstSequence: 1, messages: 60 });
  });

  it('keeps up with a full channel that drops its oldest event on every publish', async () => {
    const migration = await MigrationFixture.start('real', { args: ['-mm', '2000'] });
    const channel = fresh('ticket:created');
    const driver = await migration.stanDriver(fresh('publisher'));
    await publish(driver, channel, 3_000);
    const publishers = { isOver: false };
    const publishing = (async () => {
      while (!publishers.isOver) await publish(driver, channel, 20);
    })();
    await migration.startCopying();
    await quietFor(2_000);
    publishers.isOver = true;
    await publishing;
    await migration.waitUntilCaughtUp(channel);
    // Checks every event that the copier received, not only those that remain.
    expect((await getStream(migration, channel))?.messages).toBeGreaterThan(2_000);
    await driver.close();
  });

  it('handles 100 channels at once, including an empty one', async () => {
    const migration = await MigrationFixture.start('embedded');
    const driver = await migration.stanDriver(fresh('publisher'));
    const channels = Array.from({ length: 99 }, (_, index) => `c${index}.${fresh('many')}`);
    for (const channel of channels) await publish(driver, channel, 20);
    const empty = fresh('empty');
    const request = { subject: empty, queueGroup: undefined, durableName: undefined, startAt: 'first' as const };
    await driver.subscribe(
      { ...request, ackWaitMs: 30_000, maxInFlight: 1, manualAck: true, resumeAt: () => 'first' },
      () => undefined,
    );
    expect(await copyOnce(migration)).toMatchObject({ channels: 100, copied: 1_980, behind: 0, problems: [] });
    expect(await getStream(migration, empty)).toMatchObject({ messages: 0, lastSequence: 0, stage: 'copying' });
    await driver.close();
  });

  it('leaves no consumer behind after a comparison, even if STAN fails', async () => {
    const migration = await MigrationFixture.start('embedded');
    const channel = fresh('ticket:created');
    const publisher = await migration.stanDriver(fresh('publisher'));
    await publish(publisher, channel, 20);
    await copyOnce(migration);
    const name = (await getStream(migration, channel))?.name ?? '';
    const consumers = () =>
      migration.run(async ({ jetstream }) => {
        const found: unknown[] = [];
        for await (const { items } of jetstream.api.listConsumers(name)) found.push(...items);
        return found;
      });
    expect(await verified(migration)).toMatchObject([{ equal: 20 }]);
    expect(await consumers()).toEqual([]);

    const failing = migration.run(({ stan, jetstream }) => {
      const open = async (clientId: string) => {
        const driver = await stan.open(clientId);
        const subscribe = driver.subscribe.bind(driver);
        const ack = () => {
          throw new Error('STAN is gone');
        };
        driver.subscribe = (request, take) =>
          subscribe(request, (event) => take(request.manualAck ? Object.assign(event, { ack }) : event));
        return driver;
      };
      return verifyCopy({ stan: { ...stan, open }, jetstream }, () => undefined);
    });
    await expect(failing).rejects.toThrow('STAN is gone');
    expect(await consumers()).toEqual([]);
    await publisher.close();
  });

  it('resolves a start time by the original STAN timestamps, not by the time of the copy', async () => {
    const migration = await MigrationFixture.start('embedded');
    const channel = fresh('ticket:created');
    const publisher = await migration.stanDriver(fresh('publisher'));
    await publish(publisher, channel, 20);
    await quietFor(50);
    const time = new Date();
    await quietFor(50);
    await publish(publisher, channel, 7);
    await copyOnce(migration);
    const reader = await migration.jetStreamDriver(fresh('reader'));
    const [request, seen] = [{ subject: channel, queueGroup: undefined, durableName: undefined }, [] as number[]];
    await reader.subscribe(
      { ...request, startAt: { time }, ackWaitMs: 30_000, maxInFlight: 100, manualAck: true, resumeAt: () => 'first' },
      (message) => void seen.push(message.sequence),
    );
    await expect.poll(() => seen).toEqual([21, 22, 23, 24, 25, 26, 27]);
    await Promise.all([publisher.close(), reader.close()]);
  });

  it('is rejected if the stream was created by another client, and the other channels are copied', async () => {
    const migration = await MigrationFixture.start('embedded');
    const driver = await migration.stanDriver(fresh('publisher'));
    const [taken, free] = [fresh('taken'), fresh('free')];
    await publish(driver, taken, 1);
    await publish(driver, free, 1);
    await migration.run(({ jetstream }) =>
      jetstream.request('STREAM.CREATE.theirs', { name: 'theirs', subjects: [taken], storage: 'file' }),
    );
    const { problems } = await copyOnce(migration);
    expect(problems).toMatchObject([{ channel: taken, error: { problem: 'foreign-stream' } }]);
    expect(await getStream(migration, free)).toMatchObject({ messages: 1 });
    await driver.close();
  });
});
