import { describe, expect, it } from 'vitest';
import { LostEvents } from '../../../../lib/core/delivery/lost-events.js';

/** What is told when these `[lastSent, lost]` are seen one after the other. */
function told(...looks: [number, number][]) {
  const events: [number, number, number][] = [];
  const lostEvents = new LostEvents(({ from, to, count }) => events.push([from, to, count]));
  for (const [lastSent, lost] of looks)
    lostEvents.observe({ subject: 'ticket:created', queueGroup: 'orders', durableName: 'orders', lost, lastSent });
  return events;
}

describe('lost events are told', () => {
  it('once, however often somebody looks', () => {
    expect(told([64, 237], [64, 237], [301, 0])).toEqual([[65, 301, 237]]);
  });

  it('as they become more, and again after the service has read on', () => {
    expect(told([10, 5], [10, 8], [50, 1], [10, 5])).toEqual([
      [11, 15, 5],
      [16, 18, 3],
      [51, 51, 1],
    ]);
  });

  it('never if there are none', () => expect(told([0, 0], [7, 0])).toEqual([]));
});
