import { it, expect } from 'vitest';
import { describeRealBrokers, measureGrowth } from '../support/growth/measure-growth.js';
import { listRows } from '../support/growth/rows.js';
import { usePostgres } from '../support/postgres/use-postgres.js';

const postgres = usePostgres();

describeRealBrokers('memory stays level', (broker) => {
  for (const row of listRows(broker.name))
    it(`with each ${row.name}`, async () => {
      expect(await measureGrowth(broker, postgres, [row])).toEqual([]);
    });
});
