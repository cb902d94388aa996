import { expect, it } from 'vitest';
import { compareLimit, toWarning } from '../../../../../lib/drivers/jetstream/streams/existing-stream.js';

const later = { subjects: ['_later.>', '_due.>'] };
const receiving = { sources: [{ name: 'later', subject_transforms: [{ src: '_due.orders', dest: 'orders' }] }] };

function warn(option: 'replicas' | 'maxMessages', wanted: object, existing: object): string {
  const difference = compareLimit(option, { name: 'orders', ...wanted }, { name: 'orders', ...existing });
  return toWarning('orders', [difference!], { existing: 'keep' }).message;
}

it.each([
  ['stores', later],
  ['receives', receiving],
])('advises 2.15, and then a step-down, for a stream with one replica that %s delayed events', (_, existing) => {
  expect(warn('replicas', { num_replicas: 3 }, { ...existing, num_replicas: 1 })).toMatch(
    /before 2\.15, first upgrade all servers.*step-down orders"$/,
  );
});

it('advises 2.15, but no step-down, for a stream with one replica and no delayed events', () => {
  const message = warn('replicas', { num_replicas: 3 }, { num_replicas: 1 });
  expect(message).toContain('before 2.15, first upgrade all servers');
  expect(message).not.toContain('step-down');
});

it.each([
  ['three replicas become five', 'replicas', { num_replicas: 5 }, { num_replicas: 3 }],
  ['three replicas become one', 'replicas', { num_replicas: 1 }, { num_replicas: 3 }],
  ['another limit rises from one', 'maxMessages', { max_msgs: 3 }, { max_msgs: 1, num_replicas: 1 }],
] as const)('advises neither 2.15 nor a step-down if %s', (_, option, wanted, existing) => {
  expect(warn(option, wanted, { ...receiving, ...existing })).not.toMatch(/2\.15|step-down/);
});
