/** The most that each figure may be, given the baseline's. Times and bytes shift a little with any change of timing. */
const limits = {
  unfinishedEvents: (before) => before,
  repeatedRuns: (before) => before,
  eventsOutOfOrder: (before) => before,
  lateEvents: (before) => before * 1.1,
  finishedAfterMs: (before) => before * 1.1 + 2_000,
  failedHealthChecks: (before) => before,
  idleBytes: (before) => before * 1.1 + 500,
};

/** Figures that are worse on purpose, by the baseline's version and the cell. Each needs an upgrade note. */
const intendedFigures = {
  '0.7.0': {
    // A backlog of `onDelivery` stays on the broker, and a handover on STAN takes 1.1 s from this cell's ack wait of 2 s.
    'stan / short ack wait and deploy / onDelivery and concurrency 1 / no timeout': { finishedAfterMs: 43_912 },
    // As in the other ack modes, a backlog leaves several pull requests open, each with its own heartbeats.
    'jetstream / restart with latency / onDelivery and three lanes / no timeout': { idleBytes: 15_072 },
  },
};

/** Whether a regression stays within the figure that is intended for it. */
export function isIntended(baselineVersion, cell, { what, to }) {
  const figure = intendedFigures[baselineVersion]?.[cell]?.[what];
  return figure !== undefined && to <= limits[what](figure);
}

/** Lists what is worse in the second result of a cell. Warnings are counted, since a release may reword them. */
export function findRegressions(before, after) {
  const regressions = Object.entries(limits)
    .filter(([what, getLimit]) => after[what] > getLimit(before[what]))
    .map(([what]) => ({ what, from: before[what], to: after[what] }));
  if (after.warnings.length > before.warnings.length) {
    const example = after.warnings.find((text) => !before.warnings.includes(text)) ?? after.warnings[0];
    regressions.push({
      what: `warnings such as "${example}"`,
      from: before.warnings.length,
      to: after.warnings.length,
    });
  }
  return regressions;
}
