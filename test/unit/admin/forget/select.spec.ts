import { expect, it } from 'vitest';
import { selectDurables } from '../../../../lib/admin/forget/select.js';
import type { Target } from '../../../../lib/admin/shared/service-directory.js';
import { foreign } from '../../../support/forget-fixture.js';

const target = { includes: () => true } as unknown as Target;
const counters = { events: 0, bytes: 0, firstSequence: 0, lastSequence: 0 };

it.each([
  ['a view', 'all channels', true, { selected: 0, warnings: ['is kept'] }],
  ['a view', 'all channels', false, { selected: 1, warnings: [] }],
  ['a view', 'that channel', true, { selected: 1, warnings: [] }],
  ['one subject', 'all channels', true, { selected: 1, warnings: [] }],
  ['one subject', 'that channel', true, { selected: 1, warnings: [] }],
  ['two subjects', 'all channels', true, { selected: 1, warnings: [] }],
  ['two subjects', 'that channel', true, { selected: 0, warnings: ['is kept'] }],
  ['two subjects', 'that channel', false, { selected: 1, warnings: ['loses its position'] }],
])(
  'a foreign consumer of %s, when forgetting %s (control channel: %s), gives %j',
  (reads, where, hasControl, expected) => {
    const subscriptions = [foreign('paid', reads === 'two subjects' ? ['paid', 'sent'] : ['paid'])];
    const channel = { subject: 'paid', isView: reads === 'a view', subscriptions, ...counters };
    const scope = { target, channel: where === 'that channel' ? 'paid' : undefined, durable: undefined };
    const { durables, warnings } = selectDurables([channel], scope, hasControl);
    expect(durables).toHaveLength(expected.selected);
    expect(warnings).toEqual(expected.warnings.map((text) => expect.stringContaining(text)));
  },
);
