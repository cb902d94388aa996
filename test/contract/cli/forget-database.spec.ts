// @module-tag slow
// @module-tag gate-on-jetstream
import { expect, it } from 'vitest';
import { contract } from '../../support/contract.js';
import { createVersionedService } from '../../support/versioned-service.js';
import { usePostgres } from '../../support/postgres/use-postgres.js';
import { runCommand } from '../../support/run-command.js';

const postgres = usePostgres();

contract('forget --database', (t) => {
  it('lets a service rebuild its read model, and keeps the records of other services', async () => {
    const fixture = await createVersionedService(t, postgres);
    const forget = (...argv: string[]) =>
      runCommand(t.broker, 'forget', fixture.service, '--database', postgres.url, '--schema', fixture.schema, ...argv);
    const consumers = async () => {
      const { rows } = await postgres.pool.query(`SELECT consumer FROM ${fixture.schema}.inbox ORDER BY message_id`);
      // The first sweep adds that record, which belongs to no service.
      return rows.map(({ consumer }) => consumer).filter((consumer) => consumer !== '_retention');
    };
    const others = [`${fixture.service}-v2/placed`, `${fixture.service}/eu/placed`];
    await fixture.store.transaction(async (tx) => {
      for (const [id, consumer] of [
        ...others,
        `${fixture.service}/placed`,
        `${fixture.service}/placed#runs`,
        'mails',
      ].entries())
        await fixture.store.recordInbox(tx, consumer, String(id), Date.now());
    });
    const server = await fixture.start();
    await fixture.publish(['a', 0], ['a', 1], ['a', 3]);
    await t.eventually(
      async () => (await fixture.effects()).length === 2 && (await fixture.parked.list()).length === 1,
    );
    expect(await forget('--yes')).toMatchObject({ exitCode: 2, err: expect.stringContaining('still reads') });
    await server.close();

    await t.eventually(async () => (await forget()).err.includes('add --yes'));
    expect(await forget('--yes', '--schema', 'nowhere')).toMatchObject({ exitCode: 2 });
    expect(await forget('--yes', '--channel', fixture.subject)).toMatchObject({ exitCode: 2 });
    expect(
      [await consumers(), await t.broker.facts.subscriptions(fixture.subject)].map(({ length }) => length),
    ).toEqual([5, 1]);

    const forgotten = await forget('--yes');
    expect(forgotten).toMatchObject({
      exitCode: 0,
      out: expect.stringContaining('1 version, 1 inbox id, 1 parked event, 1 run record'),
    });
    expect(await fixture.parked.list()).toEqual([]);
    // The durables are gone already.
    expect(await forget('--yes', '--consumer', 'mails')).toMatchObject({ exitCode: 0 });
    await fixture.store.transaction((tx) =>
      fixture.store.recordRun(tx, `${fixture.service}/placed#runs`, 'only', Date.now()),
    );
    expect(await forget('--yes')).toMatchObject({ exitCode: 0, out: expect.stringContaining('0 inbox ids') });
    expect(await consumers()).toEqual(others);

    await postgres.pool.query(`TRUNCATE ${fixture.schema}.effects`);
    await fixture.start();
    await t.eventually(async () => expect(await fixture.effects()).toEqual(['a.0', 'a.1']));
  });
});
