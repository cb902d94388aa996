import { expect, it } from 'vitest';
import { JetStreamApiError } from '../../../../../lib/drivers/jetstream/connection/jetstream-api.js';
import { StreamReplicas } from '../../../../../lib/drivers/jetstream/streams/stream-replicas.js';

const tooFewServers = new JetStreamApiError('no suitable peers for placement', 400, 10_005);
const notClustered = new JetStreamApiError('replicas > 1 not supported in non-clustered mode', 500, 10_074);

/** `rejection` is the server's response to more than one replica. */
function setUp({ version = '2.15.2', isStandalone = false, rejection = undefined as Error | undefined } = {}) {
  const requested: number[] = [];
  const warnings: string[] = [];
  const api = {
    createStream: async (config) => {
      requested.push(config.num_replicas);
      if (config.num_replicas > 1 && rejection !== undefined) throw rejection;
      return { config };
    },
  };
  const replicas = new StreamReplicas(api as never, {
    stopped: new AbortController().signal,
    version: () => version,
    isStandalone: () => isStandalone,
    onWarning: ({ message }) => void warnings.push(message),
  });
  return { replicas, requested, warnings };
}

it.each([
  ['three replicas in a cluster', {}, [3]],
  ['one replica on a server that is not clustered', { isStandalone: true }, [1]],
  ['one replica if the server behind a leaf node is not clustered', { rejection: notClustered }, [3, 1]],
  ['three replicas before 2.15', { version: '2.14.5' }, [3]],
])('gives a new stream %s', async (_, server, expected) => {
  const { replicas, requested } = setUp(server);
  await replicas.create({ name: 'orders' });
  expect(requested).toEqual(expected);
});

it('names the option, and creates no stream of events with fewer replicas, if the cluster is too small', async () => {
  const { replicas, requested } = setUp({ rejection: tooFewServers });
  await expect(replicas.create({ name: 'orders' })).rejects.toMatchObject({
    classification: { kind: 'transient', advice: expect.stringContaining('set the option replicas') },
  });
  expect(requested).toEqual([3]);
});

it('gives an own stream no fewer replicas because the cluster is electing its leader', async () => {
  const rejection = new JetStreamApiError('temporarily unavailable', 503, 10_008);
  await expect(setUp({ rejection }).replicas.createWithFallback({ name: 'own' }, [1])).rejects.toBe(rejection);
});

it.each([
  ['2.14.5', 1, ['maxBytes'], 1],
  ['2.14.5', 3, ['maxBytes', 'replicas'], 0],
  ['2.15.0', 1, ['maxBytes', 'replicas'], 0],
])('on %s, a stream with %i replicas may get the options %j', (version, existing, expected, warningCount) => {
  const { replicas, warnings } = setUp({ version });
  const differences = ['maxBytes', 'replicas'].map((option) => ({ option, existing })) as never[];
  for (const stream of ['orders', 'tickets'])
    expect(replicas.omitUnsafeRaise(stream, differences).map(({ option }) => option)).toEqual(expected);
  expect(warnings).toHaveLength(warningCount);
});
