import { describe, expect, it } from 'vitest';
import { LostEvents } from '../../../../lib/core/reports/lost-events.js';

/** The reports produced by this series of `[lastSent, lost]` observations. */
function collectReports(...observations: [number, number][]) {
  const events: [number, number, number][] = [];
  const lostEvents = new LostEvents(({ from, to, count }) => events.push([from, to, count]));
  for (const [lastSent, lost] of observations)
    lostEvents.observe({ subject: 'ticket:created', queueGroup: 'orders', durableName: 'orders', lost, lastSent });
  return events;
}

describe('lost events', () => {
  it('are reported once, however often they are checked', () => {
    expect(collectReports([64, 237], [64, 237], [301, 0])).toEqual([[65, 301, 237]]);
  });

  it('are reported again when their number grows, or after the service has advanced', () => {
    expect(collectReports([10, 5], [10, 8], [50, 1], [10, 5])).toEqual([
      [11, 15, 5],
      [16, 18, 3],
      [51, 51, 1],
    ]);
  });

  it('are not reported if there are none', () => expect(collectReports([0, 0], [7, 0])).toEqual([]));
});
