import { expect, it } from 'vitest';
import { MaskReader } from '../../../../lib/admin/shared/mask-reader.js';
import { RetryFilter } from '../../../../lib/admin/waiting/retry-filter.js';
import { createRedactingView } from '../../../support/redacting-view.js';

it.each([
  ['paid', Infinity, 1, false],
  ['acme', Infinity, 0, false],
  ['acme', 0, 0, true],
])(
  'for %j and %s ms to read an expired event, keeps %i matches, and is partial: %s',
  async (q, timeMs, count, isPartial) => {
    const session = { channels: async () => ({ channel: async () => undefined }) };
    const filter = new RetryFilter({ q }, new MaskReader(session as never, createRedactingView()));
    const stored = { record: { subject: 'paid', sequence: 1, key: 'acme-1', error: 'down' } };
    expect(await filter.omitHidden([stored as never], timeMs)).toHaveLength(count);
    expect(filter.isPartial).toBe(isPartial);
  },
);
