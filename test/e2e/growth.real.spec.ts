// The short form of test/stress/growth.real.spec.ts: some quick rows share one service and one measurement.
import { expect, it } from 'vitest';
import { routes } from '../../lib/dashboard/server/routes.js';
import { describeRealBrokers, measureGrowth } from '../support/growth/measure-growth.js';
import { listRows } from '../support/growth/rows.js';
import { usePostgres } from '../support/postgres/use-postgres.js';

const postgres = usePostgres();

const quickRows = [
  'delivery',
  'retry',
  'dead letter',
  'request',
  'relay round',
  'pause',
  'health probe',
  'admin.deadLetters.exportEntry',
];

describeRealBrokers('memory stays level', (broker) => {
  async function measure(names: readonly string[]): Promise<string[]> {
    const rows = listRows(broker.name).filter(({ name }) => names.includes(name));
    expect(rows).toHaveLength(names.length);
    return measureGrowth(
      broker,
      postgres,
      rows.map((row) => ({ ...row, n: Math.ceil(row.n / 3) })),
    );
  }

  it('while a service works and is monitored', async () => {
    expect(await measure(quickRows)).toEqual([]);
  });

  if (broker.features.nack)
    it('except for a small record of each event that waits on the broker', async () => {
      expect(await measure(['waiting event', 'waiting event in a lane'])).toEqual([]);
    });
});

it('has a row for each route of the dashboard', () => {
  const names = listRows('jetstream').map(({ name }) => name);
  expect(names).toEqual(expect.arrayContaining([...routes].map(([route, method]) => `${method} /${route}`)));
});
