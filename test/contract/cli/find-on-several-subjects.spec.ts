// @module-tag slow
import { NonRetriableException } from 'nestjs-stan';
import { StanAdmin } from 'nestjs-stan/admin';
import type { StanAdminLimits } from 'nestjs-stan/admin';
import { jetstream } from 'nestjs-stan/jetstream';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { contract, emitAll, listenerFor, upTo } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { runCommand } from '../../support/run-command.js';

contract(
  'find on several subjects',
  (t) => {
    const find = (...argv: string[]) => runCommand(t.broker, 'find', '--json', ...argv);
    const toSubjects = ({ out }: { out: string }) => JSON.parse(out).map(({ subject }) => subject);

    function createAdmin(limits: StanAdminLimits = {}) {
      const { url: servers, clusterId, driver, monitoringUrl: monitoring } = t.broker;
      const admin = new StanAdmin({ servers, clusterId, driver, monitoring, limits });
      cleanUpAfterTest(() => admin.close());
      return admin;
    }

    it('prints the matches of all or the named subjects in time order, and skips internal subjects', async () => {
      const [service, placed, paid, mailed] = [fresh('orders'), fresh('placed'), fresh('paid'), fresh('mailed')];
      const fail = () => Promise.reject(new NonRetriableException('no address'));
      await t.app({ controllers: [listenerFor(mailed, {}, fail)], server: { service } });
      const client = await t.client();
      await client.emitAsync(paid, { service: 'other' });
      for (const subject of [placed, paid, placed, mailed]) {
        // A dead letter has this field too.
        await client.emitAsync(subject, { service });
        await t.pass(2);
      }
      await t.eventually(async () => (await t.broker.facts.storedCount(`${service}:dead`)) === 1);

      const all = await find('--where', `service=${service}`);
      expect([all.exitCode, toSubjects(all)]).toEqual([0, [placed, paid, placed, mailed]]);
      expect(JSON.parse(all.out)[3].deadLetters).toMatchObject([{ service }]);
      const named = await find(paid, placed, paid, 'misspelled', '--where', `service=${service}`);
      expect(toSubjects(named)).toEqual([placed, paid, placed]);
      expect(named.err).toMatch(/^searched 4 events on 2 subjects\nleft out "misspelled"/);
    });

    it('exits with 2 if nothing matches, or a sequence has no subject', async () => {
      expect(await find('--id', 'none')).toMatchObject({ exitCode: 2, out: '' });
      expect(await find('--sequence', '1')).toMatchObject({ exitCode: 2, err: expect.stringContaining('one subject') });
    });

    it('says what its limits on events, matches and time have left out', async () => {
      const [long, short] = [fresh('long'), fresh('short')];
      const client = await t.client();
      await emitAll(
        client,
        long,
        upTo(260).map((id) => ({ id: id % 259 })),
      );
      await t.pass(2);
      await client.emitAsync(short, { id: 0 });
      const query = { subjects: [long, short], id: '0' };
      expect(await createAdmin({ searchedEvents: 10 }).search(query)).toMatchObject({
        items: [{ subject: long }, { subject: short }],
        warnings: [expect.stringContaining(`left out the events of "${long}" before 2`)],
      });
      expect(await createAdmin().search({ ...query, limit: 2 })).toMatchObject({
        items: [{ subject: long }, { subject: short }],
        warnings: ['showing only the newest 2 matches'],
      });
      const subjects = upTo(500).map((index) => `subject-${index}`);
      const { warnings } = await createAdmin({ timeMs: 1 }).search({ subjects, id: '0' });
      expect(warnings).toContainEqual(expect.stringContaining('because the search stops after 1ms'));
    });

    t.only('nack', 'finds each event of a wildcard stream once, even on a subject without a handler', async () => {
      const name = fresh('shop').replace(/\W/g, '');
      const driver = jetstream({ declare: [{ name, subjects: [`${name}.>`] }] });
      const subjects = [`${name}.placed`, `${name}.17.paid`];
      await t.app({ controllers: [listenerFor(`${name}.placed`, {}, () => 0)], server: { driver } });
      const client = await t.client({ driver });
      for (const subject of subjects) await client.emitAsync(subject, {}, { key: name });
      expect(toSubjects(await find('--key', name))).toEqual(subjects);
    });
  },
  { clock: 'real' },
);
