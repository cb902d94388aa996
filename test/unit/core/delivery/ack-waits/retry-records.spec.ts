import { expect, it } from 'vitest';

import { RetryRecords } from '../../../../../lib/core/delivery/ack-waits/retry-records.js';

it('removing the record of an event deletes it on the server, and sends nothing if the event has none', () => {
  const deleted: unknown[] = [];
  const records = new RetryRecords({ stream: { delete: (stored) => deleted.push(stored) } } as never);
  const stored = { id: 'a', revision: 7 };
  records.remove({ storedRetry: undefined } as never);
  records.remove({ storedRetry: stored } as never);
  expect(deleted).toEqual([stored]);
});
