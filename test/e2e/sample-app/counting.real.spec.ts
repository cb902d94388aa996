// @module-tag long
import { describe } from 'vitest';
import { brokers } from '../../support/brokers.js';
import { countingSuite } from './counting.suite.js';
import { usePostgres } from './database.js';

// Not describeBrokers(): this file runs in the project for the real STAN server.
for (const row of brokers.filter(({ name }) => name === 'real' || name === 'jetstream')) {
  if (row.missing && process.env['CI'] === 'true') throw new Error(`${row.title} is missing in CI: ${row.missing}`);
  const skipped = row.missing ? ` (skipped: ${row.missing})` : '';

  describe.skipIf(row.missing)(`early and duplicate events | ${row.title}${skipped}`, () => {
    countingSuite(row, usePostgres());
  });
}
