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

/** What differs on purpose, by the baseline's version and the cell. Each entry needs an upgrade note. */
const intendedBreaks = {
  '3.0.0': {
    // The trigger renumbers a row only if its key needs it.
    'postgres / objects': {
      "function nestjs_stan.outbox_number() of migrate: 'auto'": 'md5 6edc72bec9d92518e24fcccd94b3424c',
      'function nestjs_stan.outbox_number() of migrationSql()': 'md5 6edc72bec9d92518e24fcccd94b3424c',
    },
  },
};

/** Whether a regression is listed as intended: a figure within its limit, or a database object with that definition. */
export function isIntended(baselineVersion, cell, { what, to }, breaks = intendedBreaks) {
  const intended = breaks[baselineVersion]?.[cell]?.[what];
  if (intended === undefined) return false;
  return what in limits ? to <= limits[what](intended) : to === intended;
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
