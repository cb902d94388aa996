// @module-tag slow
// @module-tag gate-on-jetstream
import { expect, it } from 'vitest';
import { runCli } from '../../../lib/cli/run-cli.js';
import { contract } from '../../support/contract.js';
import { createVersionedService } from '../../support/versioned-service.js';
import { usePostgres } from '../../support/postgres/use-postgres.js';
import { testIo } from '../../support/test-io.js';

const postgres = usePostgres();

contract('find --database', (t) => {
  async function find(subject: string, schema: string, ...argv: string[]) {
    const { url: NATS_URL, clusterId: NATS_CLUSTER_ID, monitoringUrl, cliEnv } = t.broker;
    const io = testIo({ env: { NATS_URL, NATS_CLUSTER_ID, NATS_MONITORING_URL: monitoringUrl, ...cliEnv } });
    const exitCode = await runCli(['find', subject, '--database', postgres.url, '--schema', schema, ...argv], io);
    return { exitCode, out: io.out(), err: io.err() };
  }

  async function findRecords(subject: string, schema: string, id: string) {
    const { exitCode, out, err } = await find(subject, schema, '--id', id, '--json');
    expect(exitCode, err).toBe(0);
    const [event] = JSON.parse(out) as { eventStore: { service: string; state: string }[] }[];
    return event?.eventStore;
  }

  it('shows the version at which an event was handled, and which version is parked', async () => {
    const fixture = await createVersionedService(t, postgres);
    await fixture.start();
    await fixture.publish(['a', 0], ['a', 1], ['a', 3]);
    await t.eventually(
      async () => (await fixture.effects()).length === 2 && (await fixture.parked.list()).length === 1,
    );
    const about = async (id: string) => findRecords(fixture.subject, fixture.schema, id);
    expect(await about('a.1')).toEqual([{ service: fixture.service, state: 'handled as version 1 of ticket a' }]);
    expect(await about('a.0')).toEqual([{ service: fixture.service, state: 'version 0 is counted: ticket a is at 1' }]);
    expect(await about('a.3')).toEqual([
      { service: fixture.service, state: expect.stringMatching(/^parked since 2\S+Z, as version 3 of ticket a$/) },
      { service: fixture.service, state: 'version 3 is not handled yet: ticket a is at 1' },
    ]);
  });

  it('does not print a skipped parked event as handled', async () => {
    const fixture = await createVersionedService(t, postgres);
    await fixture.start();
    await fixture.publish(['a', 2]);
    await t.eventually(async () => (await fixture.parked.list()).length === 1);
    await fixture.parked.skip('ticket', 'a', 2);
    await t.eventually(async () => (await t.broker.facts.pendingCount(fixture.subject)) === 0);
    const { out } = await find(fixture.subject, fixture.schema, '--id', 'a.2');
    expect(await fixture.effects()).toEqual([]);
    expect(out).not.toContain('handled');
    expect(out).toContain(`  ${fixture.service}: acked`);
    expect(out).toContain('version 2 was applied or skipped: ticket a is at 2');
  });

  it.each(['header', 'delivery', ({ id }: { id: string }) => id] as const)(
    'finds an event in the inbox by any kind of id: %s',
    async (id) => {
      const fixture = await createVersionedService(t, postgres);
      await fixture.start({ version: undefined, inbox: { id } });
      await fixture.publish(['a', 0]);
      await t.eventually(async () => (await fixture.effects()).length === 1);
      const [record, ...others] = (await findRecords(fixture.subject, fixture.schema, 'a.0')) ?? [];
      expect(others).toEqual([]);
      expect(record).toMatchObject({
        service: fixture.service,
        state: expect.stringMatching(/^handled 2\S+Z, recorded as /),
      });
      expect((await find(fixture.subject, fixture.schema, '--id', 'a.0')).out).toContain(
        `  event store: ${fixture.service}: handled 2`,
      );
    },
  );

  it('rejects a schema without an event store, and does not create one', async () => {
    const fixture = await createVersionedService(t, postgres);
    await fixture.publish(['a', 0]);
    const nowhere = postgres.schema();
    const { exitCode, err } = await find(fixture.subject, nowhere, '--id', 'a.0');
    expect([exitCode, err]).toEqual([
      2,
      `error: the database has no event store in the schema "${nowhere}"; name it with --schema\n`,
    ]);
    const { rows } = await postgres.pool.query('SELECT 1 FROM pg_namespace WHERE nspname = $1', [nowhere]);
    expect(rows).toEqual([]);
  });
});
