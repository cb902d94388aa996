// @module-tag slow
// @module-tag gate-on-stan
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { copyFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { cleanUpAfterTest, showWhenTestFails } from '../support/cleanup.js';
import { contract, listenerFor, upTo } from '../support/contract.js';
import { buildLastRelease, isShallowClone } from '../support/last-release.js';
import { query } from '../support/postgres/replicated-postgres.js';
import { startPostgres } from '../support/postgres/use-postgres.js';
import { startServiceApp } from '../support/service-app.js';
import { eventually, withDeadline } from '../support/wait.js';

const program = join(import.meta.dirname, '../support/processes/scheduled-member.mjs');
const patient = { timeoutMs: 120_000, intervalMs: 200 };
const tenants = upTo(10).map((number) => `tenant-${number}`);
const plans = ['gold', 'silver'];

/** Records each occurrence that is committed to the outbox, whichever instance or edit has added it. */
const recordOccurrences = `
  CREATE TABLE fired (id text);
  CREATE FUNCTION record_fired() RETURNS trigger LANGUAGE plpgsql AS $$
    BEGIN INSERT INTO fired VALUES (NEW.id); RETURN NULL; END $$;
  CREATE TRIGGER record_fired AFTER INSERT ON nestjs_stan.outbox
    FOR EACH ROW WHEN (NEW.service = 'reports') EXECUTE FUNCTION record_fired()`;

contract(
  'outbox schedules under kills, edits and an outage',
  (t) => {
    const title = 'apply each occurrence once and each renewal in order, also beside an instance of the last release';
    if (isShallowClone()) {
      it.skip(`${title} (skipped: a shallow clone lacks the last release)`);
      return;
    }

    it(title, async ({ annotate }) => {
      const [postgres, checkout] = await Promise.all([startPostgres(), buildLastRelease()]);
      cleanUpAfterTest(postgres.stop);
      // A program imports the package whose folder it is in.
      const oldProgram = join(checkout, `scheduled-member-${t.name}.mjs`);
      await copyFile(program, oldProgram);
      const { url, clusterId } = t.broker;
      const start = (release: 'old' | 'new') =>
        startMember(release === 'old' ? oldProgram : program, {
          url,
          clusterId,
          broker: t.name,
          databaseUrl: postgres.url,
          release,
        });
      const select = (text: string) => query(postgres.url, text);
      const readIds = async (from: string) => (await select(`SELECT id FROM ${from}`)).map(({ id }) => id).sort();
      const untilApplied = async (count: number, where = 'true') => {
        const { length } = await readIds(`effects WHERE ${where}`);
        await eventually(async () => (await readIds(`effects WHERE ${where}`)).length >= length + count, patient);
      };
      const untilEachFires = async () => {
        const now = new Date().toISOString();
        for (const id of tenants) await untilApplied(1, `id LIKE '%${id}@%' AND split_part(id, '@', 2) > '${now}'`);
      };

      await select('CREATE TABLE effects (id text, release text, position serial)');
      const members = await Promise.all([start('new'), start('new')]);
      await select(recordOccurrences);
      const published = new Map<number, string>();
      await startServiceApp(t.broker, {
        options: { service: 'audit' },
        controllers: [
          listenerFor('renewal.due', {}, (_data, context) =>
            published.set(context.getSequence(), context.getEventId()!),
          ),
        ],
      });
      const from = Date.now() + 5_000;
      let times = 900;
      const saveRenewals = (member: Member) =>
        member.edit(plans.map((id) => ({ id, every: { seconds: 1 }, from, times, missed: 'all' })));
      // All of these are due every second, so an edit often meets an occurrence that is due or being fired.
      const edit = async (member: Member, cron: string, timeZone = 'UTC') => {
        times += 1;
        if (member.release === 'new') await saveRenewals(member);
        await member.edit(tenants.map((id) => ({ id, cron, timeZone })));
      };
      const editAndKill = async () => {
        for (let round = 0; round < 3; round += 1) {
          await Promise.all([edit(members[0], '* * * * * *'), edit(members[1], '0-59 * * * * *', 'Asia/Tokyo')]);
          await untilApplied(tenants.length / 2);
        }
        const interrupted = edit(members[0], '* * * * * *').catch(() => undefined);
        await members.shift()!.kill();
        await interrupted;
      };
      await editAndKill();
      members.push(await start('new'));

      await t.broker.kill();
      const { length: firedCount } = await readIds('fired');
      await eventually(async () => (await readIds('fired')).length > firedCount + 3 * tenants.length, patient);
      await t.broker.restart();
      await untilEachFires();

      const old = await start('old');
      await edit(old, '* * * * * *');
      await editAndKill();
      await untilApplied(tenants.length, `release = 'old'`);

      // Alone, the last release fires the schedules that this one has saved, except those with new options.
      await members.shift()!.kill();
      await untilEachFires();
      const readRenewals = () =>
        select(`SELECT added_at FROM nestjs_stan.outbox WHERE headers LIKE '%&_rule=%' ORDER BY id`);
      const waiting = await readRenewals();
      await untilEachFires();
      expect([waiting.length, await readRenewals()]).toEqual([plans.length, waiting]);

      const last = await start('new');
      await old.kill();
      await untilEachFires();
      // The last release has deferred the renewals by a minute, which a save ends.
      times = Math.ceil((Date.now() - from) / 1_000) + 3;
      await saveRenewals(last);
      await last.edit(tenants.map((id) => ({ id })));
      await eventually(async () => expect(await readIds('nestjs_stan.outbox')).toEqual([]), patient);
      const fired = await readIds('fired');
      // The ids of 3.0.0 lack the subject.
      const dueTimes = fired.map((id) => id.replace('report.due/', ''));
      expect(dueTimes).toEqual([...new Set(dueTimes)]);
      await eventually(async () => expect(await readIds('effects')).toEqual(fired), patient);
      const applied = (await select('SELECT id FROM effects ORDER BY position')).map(({ id }) => id);
      for (const plan of plans) {
        const expected = upTo(times).map(
          (number) => `renewal.due/${plan}@${new Date(from + number * 1_000).toISOString()}`,
        );
        const ofPlan = (ids: string[]) => ids.filter((id) => id.includes(`${plan}@`));
        const listPublished = () => [...published].sort(([one], [other]) => one - other).map(([, id]) => id);
        await eventually(() => expect([...new Set(ofPlan(listPublished()))]).toEqual(expected), patient);
        // Only JetStream has `singleActive`, which keeps that order across instances.
        expect(t.name === 'jetstream' ? ofPlan(applied) : ofPlan(applied).sort()).toEqual(expected);
      }
      await annotate(
        `${fired.length} occurrences, ${(await readIds(`effects WHERE release = 'old'`)).length} by the last release`,
      );
    });
  },
  { clock: 'real', withoutEmbedded: true },
);

interface Member {
  readonly release: string;
  /** Rejects if the instance exits first. */
  edit(edits: object[]): Promise<unknown>;
  kill(): Promise<unknown>;
}

async function startMember(path: string, settings: { release: string }): Promise<Member> {
  const child = fork(path, [JSON.stringify(settings)], { execArgv: [], silent: true });
  let output = '';
  for (const stream of [child.stdout!, child.stderr!]) stream.on('data', (text) => (output += text));
  cleanUpAfterTest(() => child.kill('SIGKILL'));
  showWhenTestFails(() => `--- ${path}\n${output.slice(-4_000)}`);
  const exited = once(child, 'exit');
  const receive = (what: string) => {
    const failed = exited.then(() => Promise.reject(new Error('the instance has exited')));
    return withDeadline(Promise.race([once(child, 'message'), failed]), { what, timeoutMs: patient.timeoutMs });
  };
  await receive('the instance to start');
  return {
    release: settings.release,
    edit: (edits) => {
      child.send(edits);
      return receive('the instance to save');
    },
    kill: () => {
      child.kill('SIGKILL');
      return exited;
    },
  };
}
