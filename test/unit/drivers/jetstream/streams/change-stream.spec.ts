import { expect, it } from 'vitest';
import { changeStream } from '../../../../../lib/drivers/jetstream/streams/change-stream.js';
import { JetStreamApiError } from '../../../../../lib/drivers/jetstream/connection/jetstream-api.js';
import { FakeClock } from '../../../../support/fake-clock.js';

const follower = { current: true };
const ready = { leader: 'a', replicas: [follower, follower] };
const later = { subjects: ['_later.>', '_due.>'] };
const receiving = { sources: [{ name: 'later', subject_transforms: [{ src: '_due.orders', dest: 'orders' }] }] };
const advice = 'once its replicas are current, run "nats stream cluster step-down orders"';

/**
 * Changes a stream with one replica, whose leader is "a". The server reports `server.cluster`, or fails if that is an
 * error. It rejects a step-down with `server.rejection`.
 */
function change(
  changes: object,
  cluster: object,
  existing = {},
  { updateError = undefined as Error | undefined } = {},
) {
  const before = { name: 'orders', num_replicas: 1, ...existing };
  const config = { ...before, ...changes };
  const server = { config, cluster, rejection: undefined as Error | undefined, infoCount: 0 };
  const [results, requests, warnings]: unknown[][] = [[], [], []];
  const api = {
    withTimeout: () => api,
    updateStream: async () => {
      if (updateError) throw updateError;
      return { config, cluster: { leader: 'a' } };
    },
    streamInfo: async () => {
      server.infoCount += 1;
      if (server.cluster instanceof Error) throw server.cluster;
      return { config: server.config, cluster: server.cluster };
    },
    request: async (subject) => {
      requests.push(subject);
      if (server.rejection) throw server.rejection;
    },
  };
  const [clock, driver] = [new FakeClock(), new AbortController()];
  const host = {
    stopped: driver.signal,
    version: () => '2.15.2',
    onWarning: ({ message }) => void warnings.push(message),
  };
  void changeStream(api as never, before, changes, host, clock).then(
    (updated) => results.push(updated),
    (error: unknown) => results.push(error),
  );
  const advance = (ms) => clock.advance(0).then(() => clock.advance(ms));
  return { server, clock, results, config, requests, warnings, advance, close: () => driver.abort() };
}

it.each([
  ['has no leader', { replicas: ready.replicas }],
  ['has a follower that lags', { ...ready, replicas: [follower, { current: false }] }],
  ['is still being reconfigured', { ...ready, desired: {} }],
  ['does not reply', new Error('timeout')],
])('waits after adding replicas while the stream %s', async (_, cluster) => {
  const { server, clock, results, config } = change({ num_replicas: 3 }, cluster);
  await clock.advance(0);
  await clock.advance(1_000);
  expect(results).toEqual([]);
  server.cluster = ready;
  await clock.advance(100);
  expect(results).toEqual([config]);
});

it('stops waiting for the replicas after five seconds', async () => {
  const { clock, results, config } = change({ num_replicas: 3 }, {});
  await clock.advance(0);
  await clock.advance(5_000);
  expect(results).toEqual([config]);
});

it('does not wait after other changes', async () => {
  const { clock, results, config } = change({ max_age: 0 }, {});
  await clock.advance(0);
  expect(results).toEqual([config]);
});

it.each([
  ['stores', later],
  ['receives', receiving],
])('steps the leader down once if the stream %s delayed events', async (_, existing) => {
  const { advance, requests, results, warnings } = change({ num_replicas: 3 }, ready, existing);
  await advance(100);
  expect(results).toHaveLength(1);
  await advance(3_600_000);
  expect([requests, warnings]).toEqual([['STREAM.LEADER.STEPDOWN.orders'], []]);
});

it.each([
  ['has no delayed events', {}, ready],
  ['sources another stream', { sources: [{ name: 'eu-orders' }] }, ready],
  ['had three replicas', { ...later, num_replicas: 3 }, { leader: 'a', replicas: Array(4).fill(follower) }],
  ['has a new leader already', later, { ...ready, leader: 'b' }],
])('keeps the leader if the stream %s', async (_, existing, cluster) => {
  const { advance, requests, results, warnings } = change(
    { num_replicas: cluster.replicas.length + 1 },
    cluster,
    existing,
  );
  await advance(0);
  expect([results.length, requests, warnings]).toEqual([1, [], []]);
});

it('steps the leader down after a slow copy, without holding up the caller', async () => {
  const { advance, server, requests, results, warnings } = change(
    { num_replicas: 3 },
    { ...ready, desired: {} },
    later,
  );
  await advance(5_000);
  expect(results).toHaveLength(1);
  await advance(60_000);
  expect(requests).toEqual([]);
  server.cluster = ready;
  await advance(3_600_000);
  expect([requests.length, warnings]).toEqual([1, []]);
});

it('stops polling a slow copy without delayed events after five seconds', async () => {
  const { advance, server, warnings } = change({ num_replicas: 3 }, {});
  await advance(3_600_000);
  expect([server.infoCount, warnings]).toEqual([50, []]);
});

it('does not warn if another instance wins the step-down', async () => {
  const { advance, server, requests, warnings } = change({ num_replicas: 3 }, ready, later);
  server.rejection = new JetStreamApiError('temporarily unavailable', 503, 10_008);
  await advance(0);
  server.cluster = { ...ready, leader: 'b' };
  await advance(3_600_000);
  expect([requests.length, warnings]).toEqual([1, []]);
});

it('logs the command at once if the user may not step the leader down', async () => {
  const { advance, server, requests, results, warnings } = change({ num_replicas: 3 }, ready, later);
  const cause = Object.assign(new Error('violation'), { name: 'PermissionViolationError' });
  server.rejection = new JetStreamApiError('violation', 403, 0, { cause });
  await advance(0);
  expect([results.length, requests.length, warnings]).toEqual([1, 1, [expect.stringContaining(advice)]]);
});

it('logs the command if the copy takes over ten minutes', async () => {
  const { advance, warnings } = change({ num_replicas: 3 }, {}, later);
  await advance(599_000);
  expect(warnings).toEqual([]);
  await advance(1_000);
  expect(warnings).toEqual([expect.stringContaining(advice)]);
});

it('logs the command if the driver closes during the copy', async () => {
  const { advance, close, warnings } = change({ num_replicas: 3 }, {}, later);
  await advance(10_000);
  close();
  await advance(0);
  expect(warnings).toEqual([expect.stringContaining(advice)]);
});

const timeout = Object.assign(new Error('timeout'), { name: 'TimeoutError' });
const updateError = new JetStreamApiError('no response', 503, 0, { cause: timeout });

it('succeeds and steps the leader down if the server applies an update without replying in time', async () => {
  const { advance, server, requests, results, config } = change({ num_replicas: 3 }, { leader: 'a' }, later, {
    updateError,
  });
  await advance(3_000);
  expect([results, requests]).toEqual([[], []]);
  server.cluster = ready;
  await advance(3_600_000);
  expect([results, requests.length]).toEqual([[config], 1]);
});

it('rejects after five seconds if the server has not applied an update that timed out', async () => {
  const { advance, server, requests, results } = change({ num_replicas: 3 }, { leader: 'a' }, later, { updateError });
  server.config = { ...server.config, num_replicas: 1 };
  await advance(5_000);
  expect([results, requests]).toEqual([[updateError], []]);
});
