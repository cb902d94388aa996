import { expect, it } from 'vitest';
import { assertDeliversDelayed, getDelaySupport } from '../../../../../lib/drivers/jetstream/delayed/server-support.js';

it.each([
  ['2.11.9', 'none'],
  ['2.12.0-RC.1', 'plain'],
  ['2.12.7', 'plain'],
  ['2.12.8', 'broken'],
  ['2.12.10-RC.1', 'broken'],
  ['2.14.0', 'durable'],
  ['3.0.0', 'durable'],
])('nats-server %s has the support "%s" for delayed events', (version, support) => {
  expect(getDelaySupport(version)).toBe(support);
});

it('rejects a server that would acknowledge a delayed event and never deliver it', () => {
  expect(() => assertDeliversDelayed('2.12.15')).toThrow(
    'nats-server 2.12.15 stores delayed events but never delivers',
  );
  expect(() => assertDeliversDelayed('2.10.29')).toThrow('nats-server 2.10.29 does not support delayed events');
  expect(() => assertDeliversDelayed('2.12.1')).not.toThrow();
});
