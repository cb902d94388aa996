import { expect, it } from 'vitest';
import { MaskReader } from '../../../../lib/admin/shared/mask-reader.js';
import { RetryFilter } from '../../../../lib/admin/waiting/retry-filter.js';
import { createRedactingView } from '../../../support/redacting-view.js';

it.each([
  [Infinity, 1, false],
  [0, 0, true],
])('with %s ms to read events, keeps %i matches, and is partial: %s', async (timeMs, count, isPartial) => {
  const session = { channels: async () => ({ channel: async () => undefined }) };
  const filter = new RetryFilter({ q: 'acme' }, new MaskReader(session as never, createRedactingView()));
  const stored = { record: { subject: 'paid', sequence: 1, key: 'acme-1', error: 'down' } };
  expect(await filter.omitHidden([stored as never], timeMs)).toHaveLength(count);
  expect(filter.isPartial).toBe(isPartial);
});
