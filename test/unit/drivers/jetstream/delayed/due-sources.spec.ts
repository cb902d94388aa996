// @module-tag slow
import { describe, expect, it } from 'vitest';
import { DueSources } from '../../../../../lib/drivers/jetstream/delayed/due-sources.js';
import { JetStreamApiError } from '../../../../../lib/drivers/jetstream/connection/jetstream-api.js';

const ts = '2026-01-01T12:00:00.000Z';

/** Moves a target from its plain source, which connects at `connectsAtMs`, and returns the new consumer's configuration. */
async function takeOver(connectsAtMs: number, cluster?: { leader_since?: string; name?: string }, retries = 0) {
  let nowMs = 0;
  const after = (ms: number, callback: () => void) => {
    nowMs += ms;
    queueMicrotask(callback);
    return () => undefined;
  };
  const plain = { name: 'later', subject_transforms: [{ src: '_due.orders', dest: 'orders' }] };
  let config = { name: 'orders', subjects: ['orders'], sources: [plain] };
  let consumer: object | undefined;
  const streamInfo = () => ({ config, ts, cluster, sources: [{ ...plain, active: nowMs < connectsAtMs ? -1 : 0 }] });
  const api = {
    streamInfo,
    updateStream: (updated) => (config = updated),
    consumerInfo: async () => ({ config: consumer }),
    getEvent: () => Promise.reject(new JetStreamApiError('no message found', 404, 10_037)),
    async request(subject: string, body) {
      if (!subject.startsWith('CONSUMER.CREATE')) throw new JetStreamApiError('no message found', 404, 10_037);
      consumer = body.config;
    },
  };
  const clock = { nowMs: () => nowMs, after };
  const options = {
    mayUpdateStreams: true,
    mayCreateConsumers: true,
    clock,
    timeoutMs: 10_000,
    version: () => '2.15.2',
  };
  const later = { config: { name: 'later' }, created: ts };
  const sources = new DueSources(api as never, options as never);
  const ensure = () => sources.ensure(later as never, streamInfo() as never, 'orders');
  for (let retry = 0; retry < retries; retry += 1) await ensure().catch(() => undefined);
  await ensure();
  return consumer;
}

describe('the takeover from a plain source', () => {
  const lastSeconds = { deliver_policy: 'by_start_time', opt_start_time: '2026-01-01T11:59:55.000Z' };

  it('waits for a source that is still connecting after a server start', async () => {
    expect(await takeOver(200)).toMatchObject(lastSeconds);
  });

  it('starts at the oldest due event if the source stays disconnected', async () => {
    expect(await takeOver(Infinity)).not.toHaveProperty('deliver_policy');
    expect(await takeOver(Infinity, { leader_since: '2026-01-01T11:00:00Z' })).not.toHaveProperty('deliver_policy');
  });

  it('does not treat the source as broken shortly after an election', async () => {
    const cluster = { leader_since: '2026-01-01T11:59:50Z' };
    expect(await takeOver(8_000, cluster)).toMatchObject(lastSeconds);
    await expect(takeOver(Infinity, cluster)).rejects.toMatchObject({ isTransient: true });
  });

  it('waits as long as after an election if a clustered stream has one replica', async () => {
    const cluster = { name: 'c' };
    expect(await takeOver(35_000, cluster, 3)).toMatchObject(lastSeconds);
    expect(await takeOver(Infinity, cluster, 15)).not.toHaveProperty('deliver_policy');
  });
});
