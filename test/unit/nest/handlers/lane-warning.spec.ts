import { expect, it } from 'vitest';

import { createLaneWarning } from '../../../../lib/nest/handlers/lane-warning.js';
import { FakeClock } from '../../../support/fake-clock.js';

it('logs the timeouts of lanes at most once a minute', async () => {
  const clock = new FakeClock();
  const lines: string[] = [];
  const warn = createLaneWarning('Search.updated', clock, (text) => lines.push(text));
  for (const sequence of [1, 2, 3]) {
    warn({ subject: 'updated', sequence });
    await clock.advance(30_000);
  }
  expect(lines).toEqual([expect.stringContaining('event 1 of "updated"'), expect.stringContaining('event 3 of')]);
});
