import { expect, it } from 'vitest';
import { JetStreamApiError } from '../../../../lib/drivers/jetstream/connection/jetstream-api.js';
import { JetStreamWaitingStream } from '../../../../lib/drivers/jetstream/jetstream-waiting-stream.js';

const stream = { config: { name: 'waiting', subjects: ['hooks:waiting.>'] }, state: { bytes: 0 } };

/** Opens an optional waiting stream, and resolves with whether it was created. */
async function open(findStream: () => unknown, readAccount: () => unknown): Promise<boolean> {
  let isCreated = false;
  const api = {
    findStream: async () => findStream(),
    request: async (subject: string) => (subject === 'INFO' ? readAccount() : {}),
    getEvent: async () => undefined,
    send: async () => undefined,
    parse: () => ({ seq: 1 }),
  };
  const own = {
    create() {
      isCreated = true;
      return stream;
    },
    replicas: { getDefault: () => 1 },
    reconcile: (_purpose, config) => config,
  };
  const options = { streams: 'create', streamName: () => 'waiting', stream: {} };
  await new JetStreamWaitingStream('hooks', api as never, options as never, own as never, (_, run) => run()).open(true);
  return isCreated;
}

it('uses the stream that another instance creates while this one reads the quota', async () => {
  const found = [undefined, stream];
  const account = { streams: 5, limits: { max_streams: 6 } };
  expect(
    await open(
      () => found.shift(),
      () => account,
    ),
  ).toBe(false);
});

it('creates the stream if the quota cannot be read', async () => {
  const readAccount = () => Promise.reject(new JetStreamApiError('no responders', 503));
  expect(await open(() => undefined, readAccount)).toBe(true);
});
