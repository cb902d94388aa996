import { expect, it } from 'vitest';
import { DirectoryReader } from '../../../../lib/admin/shared/directory-reader.js';
import { encodePauses } from '../../../../lib/core/instances/pauses.js';

it('reads a control channel again if it was recreated with the same counters', async () => {
  let reads = 0;
  const driver = {
    on: () => () => undefined,
    subscribe: async (_request, onMessage) => {
      reads += 1;
      onMessage({ sequence: 1, timestampNs: 1, data: encodePauses([]) });
      return { close: () => Promise.resolve() };
    },
  };
  const reader = new DirectoryReader({ connect: () => Promise.resolve({ driver }) });
  const channel = { subject: 'mail:control', events: 1, bytes: 90, lastSequence: 1, subscriptions: [] };
  const read = (lastStoredAt: string) => reader.read({ channels: [{ ...channel, lastStoredAt }] }).then(() => reads);
  expect([await read('12:00'), await read('12:00'), await read('13:00')]).toEqual([1, 1, 2]);
});
