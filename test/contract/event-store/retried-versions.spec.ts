// @module-tag slow
import { StanHealthIndicator } from 'nestjs-stan';
import { StanAdmin } from 'nestjs-stan/admin';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { contract } from '../../support/contract.js';
import { usePostgres } from '../../support/postgres/use-postgres.js';
import { createVersionedService, ticketVersions } from '../../support/versioned-service.js';
import { eventually } from '../../support/wait.js';

const postgres = usePostgres();

contract(
  'a version that waits for its retry',
  (t) => {
    it('is not missing for health or doctor, in any instance, until it is dead-lettered', async () => {
      const tickets = await createVersionedService(t, postgres);
      const { service, schema, store, parked } = tickets;
      const admin = new StanAdmin({ servers: t.broker.url, driver: t.broker.driver, stores: [store] });
      cleanUpAfterTest(() => admin.close());
      const listMissing = async () =>
        (await admin.overview()).findings
          .filter(({ rule }) => rule === 'missing-version')
          .map(({ finding }) => finding);
      const version = { ...ticketVersions, waitMs: 0 };
      const options = { version, backoffMs: [3_600_000], deadLetter: { subject: tickets.dead } };
      const first = await tickets.start(options, () => Promise.reject(new Error('the partner is down')));
      await tickets.publish(['waiting', 0], ['waiting', 1], ['lost', 1]);
      await eventually(async () => (await admin.retries.list({ service })).items.length === 1);
      await eventually(async () => (await parked.list()).length === 2);
      await first.close();
      await postgres.pool.query(`UPDATE ${schema}.parked SET parked_at = parked_at - 600000`);

      const second = await tickets.start(options);
      await eventually(() => second.openGapCount() > 0);
      expect(second.openGapCount()).toBe(1);
      expect(JSON.stringify(await new StanHealthIndicator({ server: second }).check())).toMatch(
        /missing-version in \w+\.\w+/,
      );
      expect(await listMissing()).toEqual([expect.stringMatching(/^version 0 of ticket lost .* behind it$/)]);

      await admin.retries.deadLetter({ service });
      await eventually(() => second.openGapCount() === 2);
      expect(await listMissing()).toEqual([expect.stringContaining('the same for at least 1 other key')]);
    });
  },
  { needs: ['nack'], hasOwnStreams: true },
);
