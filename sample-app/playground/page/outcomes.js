/* global document */

/** The page's name for each outcome of an event. */
export const labels = {
  published: 'published',
  counted: 'applied',
  parked: 'parked',
  stale: 'stale',
  failed: 'failed',
  dead: 'dead letter',
  redelivered: 'redelivered',
};

export function createBadge(outcome) {
  const badge = document.createElement('b');
  // The class `dead` belongs to instances.
  badge.className = `badge ${outcome === 'dead' ? 'dead-letter' : outcome}`;
  badge.dataset.outcome = outcome;
  badge.dataset.times = '1';
  badge.textContent = labels[outcome];
  return badge;
}
