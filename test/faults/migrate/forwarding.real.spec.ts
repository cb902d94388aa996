// @module-tag long
import { expect, it } from 'vitest';
import { JetStreamApiError } from '../../../lib/drivers/jetstream/connection/jetstream-api.js';
import { rawHeaders } from '../../../lib/drivers/jetstream/connection/vendor-internals.js';
import { copyChannels } from '../../../lib/migrate/copy/copy-channels.js';
import { openStreams } from '../../../lib/migrate/open-streams.js';
import { readChannels } from '../../../lib/migrate/endpoints/channel-state.js';
import { findCopiedStream, updateCopiedStream } from '../../../lib/migrate/endpoints/copied-stream.js';
import { copierClientId, forwarderDurable } from '../../../lib/migrate/endpoints/tool-names.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { fresh } from '../../support/fresh.js';
import { eventually, latch, quietFor } from '../../support/wait.js';
import { MigrationFixture, publish } from './fixture.js';

/** Starts a copier, and returns a function that stops it. */
function copy(migration: MigrationFixture): () => Promise<unknown> {
  const stopped = new AbortController();
  const ignore = () => undefined;
  const options = { once: false, replicas: 1, signal: stopped.signal, onProgress: ignore, onWarning: ignore };
  const copying = migration.run((endpoints) => copyChannels(endpoints, options));
  const stop = () => {
    stopped.abort();
    return copying;
  };
  cleanUpAfterTest(stop);
  return stop;
}

it.each(['real', 'embedded'] as const)(
  'a copier that was down for longer than the duplicate window stores no event twice (%s)',
  async (source) => {
    const migration = await MigrationFixture.start(source);
    const channel = fresh('ticket:created');
    const publisher = await migration.stanDriver(fresh('publisher'));
    await publish(publisher, channel, 5);
    const stop = copy(migration);
    await migration.waitUntilCaughtUp(channel);
    await migration.run(openStreams);
    await stop();

    // Simulates a killed copier that forwarded two of three events and acked none.
    const killed = await migration.stanDriver(copierClientId);
    const allCame = latch();
    let cameCount = 0;
    const request = { subject: channel, durableName: forwarderDurable, queueGroup: undefined, manualAck: true };
    await killed.subscribe(
      { ...request, startAt: { sequence: 6 }, resumeAt: () => 'first', ackWaitMs: 30_000, maxInFlight: 100 },
      () => {
        cameCount += 1;
        if (cameCount === 3) allCame.open();
      },
    );
    await publish(publisher, channel, 3);
    await allCame.wait();
    await migration.run(async ({ jetstream }) => {
      for (const sequence of [6, 7]) {
        const headers = rawHeaders(`NATS/1.0\r\nNats-Msg-Id: stan:${channel}:${sequence}\r\n\r\n`);
        await jetstream.connection.request(channel, String(sequence - 6), { headers, timeout: 2_000 });
      }
    });
    await killed.close();
    const read = () => migration.run(async (endpoints) => (await readChannels(endpoints))[0]);
    const { stream } = (await read()) ?? {};
    if (stream === undefined) throw new Error('there is no stream');
    await migration.run(({ jetstream }) => updateCopiedStream(jetstream, stream, { duplicate_window: 100e6 }));
    await quietFor(500);

    copy(migration);
    await eventually(async () => expect(await read()).toMatchObject({ behind: 0 }));
    expect((await read())?.stream?.messages).toBe(8);
  },
);

it('the next run completes an interrupted "open" while STAN receives more events', async () => {
  const migration = await MigrationFixture.start('real');
  const channel = fresh('ticket:created');
  const publisher = await migration.stanDriver(fresh('publisher'));
  await publish(publisher, channel, 5);
  copy(migration);
  await migration.waitUntilCaughtUp(channel);
  const killed = migration.run(({ stan, jetstream }) => {
    const api = Object.assign(Object.create(jetstream.api), { purgeStream: () => Promise.reject(new Error('killed')) });
    return openStreams({ stan, jetstream: { ...jetstream, api } });
  });
  await expect(killed).rejects.toThrow('killed');
  await publish(publisher, channel, 3);
  await migration.run(openStreams);
  const read = () => migration.run(async (endpoints) => (await readChannels(endpoints))[0]);
  await eventually(async () =>
    expect(await read()).toMatchObject({ behind: 0, stream: { stage: 'open', messages: 8 } }),
  );
});

it('copying continues if JetStream rejects the last step of "open"', async () => {
  const migration = await MigrationFixture.start('embedded');
  const channel = fresh('ticket:created');
  const publisher = await migration.stanDriver(fresh('publisher'));
  await publish(publisher, channel, 5);
  copy(migration);
  await migration.waitUntilCaughtUp(channel);
  const refused = migration.run(({ stan, jetstream }) => {
    const request = (subject, body) =>
      subject.startsWith('STREAM.UPDATE') && body.subjects.includes(channel)
        ? Promise.reject(new JetStreamApiError('subjects overlap with an existing stream', 400, 10_065))
        : jetstream.request(subject, body);
    return openStreams({ stan, jetstream: { ...jetstream, request } });
  });
  await expect(refused).rejects.toThrow('subjects overlap');
  await publish(publisher, channel, 3);
  await migration.waitUntilCaughtUp(channel);
  await migration.run(openStreams);
  const stream = await migration.run(({ jetstream }) => findCopiedStream(jetstream, channel));
  expect(stream).toMatchObject({ stage: 'open', copiedTo: 8, messages: 8 });
});

it('an event that is queued in the server while its stream is opened keeps its subject', async () => {
  const migration = await MigrationFixture.start('real', { natsConfig: 'jetstream { sync_interval: always }' });
  const channel = fresh('ticket:created');
  const publisher = await migration.stanDriver(fresh('publisher'));
  await publish(publisher, channel, 5);
  copy(migration);
  await migration.waitUntilCaughtUp(channel);
  let publishing: Promise<void> | undefined;
  await migration.run(({ stan, jetstream }) => {
    const request = async (subject, ...rest) => {
      if (subject.startsWith('STREAM.UPDATE')) {
        publishing ??= publish(publisher, channel, 2_000);
        await quietFor(100);
      }
      return jetstream.request(subject, ...rest);
    };
    return openStreams({ stan, jetstream: { ...jetstream, request } });
  });
  await publishing;
  const names = () =>
    migration.run(async ({ jetstream }) => {
      const name = await jetstream.api.findStreamName(channel);
      const { state } = await jetstream.request<{ state: object }>(`STREAM.INFO.${name}`, { subjects_filter: '>' });
      return state;
    });
  await eventually(async () => expect(await names()).toMatchObject({ subjects: { [channel]: 2_005 } }));
});

it('a stream is opened even if the server limits the duplicate window', async () => {
  const natsConfig = 'jetstream { limits { duplicate_window: "1m" } }';
  const migration = await MigrationFixture.start('embedded', { natsConfig });
  const [channel, later] = [fresh('ticket:created'), fresh('later')];
  const publisher = await migration.stanDriver(fresh('publisher'));
  await publish(publisher, channel, 5);
  copy(migration);
  await migration.waitUntilCaughtUp(channel);
  expect(await migration.run(openStreams)).toMatchObject({ isForwarding: true });
  await publish(publisher, channel, 3);
  await publish(publisher, later, 1);
  const read = () =>
    migration.run(async (endpoints) => (await readChannels(endpoints)).map(({ stream }) => stream?.messages));
  await eventually(async () => expect((await read()).sort()).toEqual([1, 8]));
});
