import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { JetStreamApiError } from '../../../../../lib/drivers/jetstream/connection/jetstream-api.js';
import { ownStreams } from '../../../../../lib/drivers/jetstream/streams/own-stream-table.js';
import { OwnStreams } from '../../../../../lib/drivers/jetstream/streams/own-streams.js';
import { createOwnConfig } from '../../../../../lib/drivers/jetstream/streams/stream-config.js';
import { StreamReplicas } from '../../../../../lib/drivers/jetstream/streams/stream-replicas.js';

const dayNs = 86_400e9;
const mebibyte = 1_024 * 1_024;
const purposes = Object.keys(ownStreams) as (keyof typeof ownStreams)[];

/** One stream on a cluster of `servers`, created with one replica and then given `settings`. */
function setUp(purpose, { stream = {}, ...options }: Record<string, unknown>, settings = {}, servers = 3) {
  const server = { config: { ...createOwnConfig(purpose, 'own', ['own'], { replicas: 1 }), ...settings } };
  const store = async (config) => {
    if (config.num_replicas > servers) throw new JetStreamApiError('no suitable peers', 400, 10_005);
    server.config = config;
    return server;
  };
  const api = { streamInfo: async () => server, updateStream: store, createStream: store, withTimeout: () => api };
  const given = { ...(stream as object), given: Object.keys(stream as object) };
  const resolved = { streams: 'create', existing: 'keep', ...options, stream: given };
  const warnings: string[] = [];
  const host = {
    stopped: new AbortController().signal,
    version: () => '2.15.2',
    isStandalone: () => false,
    onWarning: ({ message }) => void warnings.push(message),
  };
  const own = new OwnStreams(api as never, resolved as never, new StreamReplicas(api as never, host), host);
  return {
    own,
    host,
    server,
    warnings,
    reconcile: (replicas?: number) => own.reconcile(purpose, server.config, replicas),
  };
}

describe.each(purposes)('the own stream for %s', (purpose) => {
  const { holds, loss } = ownStreams[purpose];

  it('does not get the limits of events', () => {
    const config = createOwnConfig(purpose, 'own', ['own'], { replicas: 3, maxAgeMs: 1_000, maxMessages: 5 });
    expect(config).toMatchObject({ num_replicas: 3, max_msgs: -1, max_age: purpose === 'waiting' ? 60 * dayNs : 0 });
  });

  it("gets more replicas with existing: 'update', and otherwise one warning", async () => {
    const updated = setUp(purpose, { stream: { replicas: 3 }, existing: 'update' });
    expect([(await updated.reconcile()).num_replicas, updated.warnings]).toEqual([3, []]);
    const kept = setUp(purpose, { stream: { replicas: 3 } });
    await kept.reconcile();
    expect((await kept.reconcile()).num_replicas).toBe(1);
    expect(kept.warnings).toEqual([expect.stringContaining('nats stream edit own --replicas=3')]);
  });

  it('keeps its one replica before nats-server 2.15, with one warning', async () => {
    const { host, reconcile, warnings } = setUp(purpose, { existing: 'update' });
    host.version = () => '2.14.5';
    await reconcile(3);
    expect((await reconcile(3)).num_replicas).toBe(1);
    expect(warnings).toEqual([expect.stringContaining('upgrade all servers to 2.15 first')]);
  });

  it('warns with the cost of its loss if it has fewer replicas than the events', async () => {
    const { own, reconcile, warnings } = setUp(purpose, { streams: 'require' });
    own.onEventStream({ name: 'orders', num_replicas: 3 });
    await reconcile();
    expect(warnings).toEqual([expect.stringContaining(`the events have 3, so if its server is down, ${loss}`)]);
  });

  it("keeps an operator's higher limits without a warning", async () => {
    const settings = { num_replicas: 3, max_bytes: 2_000 * mebibyte };
    const stream = { replicas: 1, maxBytes: 1_000 * mebibyte };
    const { reconcile, warnings } = setUp(purpose, { stream, existing: 'update' }, settings);
    expect(await reconcile()).toMatchObject(settings);
    expect(warnings).toEqual([]);
  });

  it('has a row in the reference', () => {
    const page = readFileSync(new URL('../../../../../docs/reference/jetstream.md', import.meta.url), 'utf8');
    expect(page.split('\n').find((line) => line.startsWith('|') && line.includes(loss))).toContain(holds);
  });
});

it.each([
  ['three replicas, if the events have one', {}, 1, 3, 3],
  ["the events' replicas, if they have more than three", {}, 5, 5, 5],
  ["the events' replicas, if the cluster has no room for three", {}, 2, 2, 2],
  ['the replicas of the option, if it is set', { replicas: 1 }, 3, 3, 1],
  ['one replica, if the cluster has no room for more', {}, 3, 2, 1],
])('creates an own stream with %s', async (_, stream, eventReplicas, servers, expected) => {
  const { own } = setUp('deadLetters', { stream }, {}, servers);
  own.onEventStream({ name: 'orders', num_replicas: eventReplicas });
  const { config } = await own.create(createOwnConfig('deadLetters', 'own', ['own'], stream));
  expect(config.num_replicas).toBe(expected);
});

it('raises the size of a small stream only to its own limit', async () => {
  const options = { stream: { maxBytes: 1_000 * mebibyte }, existing: 'update' };
  expect(await setUp('waiting', options, { max_bytes: mebibyte }).reconcile()).toMatchObject({
    max_bytes: 64 * mebibyte,
  });
});

describe('the max_age that earlier releases gave to the stream of delayed events', () => {
  it('is removed even if the replicas cannot be raised', async () => {
    const { reconcile, warnings } = setUp('delayed', {}, { max_age: dayNs }, 2);
    expect(await reconcile(3)).toMatchObject({ max_age: 0, num_replicas: 1 });
    expect(warnings).toEqual([expect.stringContaining('it could not be changed: no suitable peers')]);
  });

  it("stays with streams: 'require', with a warning of what a restart deletes", async () => {
    const { reconcile, warnings } = setUp('delayed', { streams: 'require' }, { max_age: dayNs });
    expect((await reconcile()).max_age).toBe(dayNs);
    expect(warnings).toEqual([
      'the stream "own" is at risk: it has a max_age of 1d, so a server restart deletes every delayed event that is ' +
        'older than that; before the next server restart, run "nats stream edit own --max-age=0s"',
    ]);
  });
});

it.each([
  ['has fewer replicas than the option', { stream: { replicas: 3 } }, undefined],
  ['has fewer replicas than the events', { streams: 'require' }, 3],
])('advises a step-down after the edit if the stream of delayed events %s', async (_, options, eventReplicas) => {
  const { reconcile, warnings } = setUp('delayed', options, { subjects: ['_later.>', '_due.>'] });
  await reconcile(eventReplicas);
  expect(warnings).toEqual([
    expect.stringMatching(/edit own --replicas=3.*before 2\.15.*"nats stream cluster step-down own"$/),
  ]);
});
