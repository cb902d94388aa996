// @module-tag slow
import { ClientStan } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { expect, it } from 'vitest';
import { systemClock } from '../../../../../lib/core/util/clock.js';
import { driverFactoryKey } from '../../../../../lib/core/options/connection.js';
import { cleanUpAfterTest } from '../../../../support/cleanup.js';
import { ScriptedNats } from '../../../../support/scripted-nats.js';

const source = {
  name: 'later',
  subject_transforms: [{ src: '_due.orders', dest: 'orders' }],
  consumer: { name: 'feed' },
};
const configs = {
  orders: { name: 'orders', subjects: ['orders'], duplicate_window: 1e9, sources: [source] },
  later: { name: 'later', subjects: ['_later.>', '_due.>'], allow_msg_ttl: true, allow_msg_schedules: true },
};

it('keeps accepting delayed events while the consumer of a known source has no leader', async () => {
  let consumer: object = { config: { ack_policy: 'flow_control' } };
  const nats = await ScriptedNats.start(({ subject, data }) => {
    if (subject === '$JS.API.STREAM.NAMES') return { streams: [data.includes('_later') ? 'later' : 'orders'] };
    if (subject.startsWith('$JS.API.STREAM.INFO.'))
      return { config: configs[subject.split('.')[4]!], state: { bytes: 0 } };
    if (subject === '$JS.API.CONSUMER.INFO.later.feed') return consumer;
    return { stream: 'later', seq: 1 };
  });
  let skippedMs = 0;
  const clock = { ...systemClock, nowMs: () => systemClock.nowMs() + skippedMs };
  const choice = jetstream();
  const driver = { ...choice, [driverFactoryKey]: (options) => choice[driverFactoryKey](options, clock) };
  const client = new ClientStan({ clientId: 'shop', servers: nats.url, driver, publishTimeoutMs: 10_000 });
  cleanUpAfterTest(() => client.close());
  await client.emitAsync('orders', 1, { delayMs: 1_000 });
  consumer = { error: { code: 503, err_code: 10_008, description: 'JetStream system temporarily unavailable' } };
  skippedMs = 31_000;
  for (const id of [2, 3]) await client.emitAsync('orders', id, { delayMs: 1_000 });
  expect(nats.subjects().filter((subject) => subject.includes('CONSUMER.INFO'))).toHaveLength(2);
});

it.each([
  ['does not warn if an election interrupts', { code: 503, err_code: 10_008 }, []],
  ['warns if the stream denies', { code: 500, err_code: 10_110 }, [expect.stringContaining('pile up')]],
])('%s the purge of delivered events', async (_, error, expected) => {
  const position = { stream_seq: 5, consumer_seq: 5 };
  const nats = await ScriptedNats.start(({ subject, data }) => {
    if (subject === '$JS.API.STREAM.NAMES') return { streams: [data.includes('_later') ? 'later' : 'orders'] };
    if (subject.startsWith('$JS.API.STREAM.INFO.'))
      return { config: configs[subject.split('.')[4]!], state: { bytes: 0 } };
    if (subject === '$JS.API.CONSUMER.INFO.later.feed')
      return { config: { ack_policy: 'flow_control' }, delivered: position, ack_floor: position, num_ack_pending: 0 };
    return subject === '$JS.API.STREAM.PURGE.later' ? { error } : { stream: 'later', seq: 1 };
  });
  const client = new ClientStan({ clientId: 'shop', servers: nats.url, driver: jetstream() });
  cleanUpAfterTest(() => client.close());
  const warnings: string[] = [];
  client.on('warning', (warning) => void warnings.push(warning.error.message));
  await client.emitAsync('orders', 1, { delayMs: 1_000 });
  expect(nats.subjects()).toContain('$JS.API.STREAM.PURGE.later');
  expect(warnings).toEqual(expected);
});
