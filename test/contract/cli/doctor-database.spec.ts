// @module-tag slow
// @module-tag gate-on-stan
import { PostgresEventStore, fromPg } from 'nestjs-stan/postgres';
import { expect, it } from 'vitest';
import { contract } from '../../support/contract.js';
import { usePostgres } from '../../support/postgres/use-postgres.js';
import { runCommand } from '../../support/run-command.js';

const postgres = usePostgres();

contract('doctor --database', (t) => {
  const createSchema = async () => {
    const schema = postgres.schema();
    await new PostgresEventStore(fromPg(postgres.pool), { schema }).prepare();
    return schema;
  };
  const runDoctor = (schema: string, setting: string) => {
    const url = new URL(postgres.url);
    url.searchParams.set('options', `-c ${setting}`);
    return runCommand(t.broker, 'doctor', '--database', url.href, '--schema', schema);
  };

  it('exits with 2 if reading the parked events times out', async () => {
    const schema = await createSchema();
    const client = await postgres.pool.connect();
    try {
      await client.query(`BEGIN; LOCK TABLE ${schema}.parked`);
      expect(await runDoctor(schema, 'lock_timeout=100')).toMatchObject({
        exitCode: 2,
        err: expect.stringMatching(/error: left out: parked events .*lock timeout/),
      });
    } finally {
      client.release(true);
    }
  });

  it('prints only a note if the role may not read the parked events', async () => {
    const schema = await createSchema();
    await postgres.pool.query(`CREATE ROLE ${schema}; GRANT USAGE ON SCHEMA ${schema} TO ${schema}`);
    const { exitCode, err } = await runDoctor(schema, `role=${schema}`);
    expect(err).toMatch(/^left out: parked events .*permission denied/m);
    // Other tests may have left findings on the broker.
    expect(exitCode).toBeLessThan(2);
  });
});
