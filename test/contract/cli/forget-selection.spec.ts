// @module-tag slow
import { durableQueue } from 'nestjs-stan';
import { StanAdmin } from 'nestjs-stan/admin';
import { describe, expect, it } from 'vitest';
import { fromPg, PostgresEventStore } from 'nestjs-stan/postgres';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { contract, listenerFor } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { createOperatorStream } from '../../support/operator-stream.js';
import { usePostgres } from '../../support/postgres/use-postgres.js';
import { runCommand } from '../../support/run-command.js';
import { eventually } from '../../support/wait.js';

contract(
  'what forget selects',
  (t) => {
    const forget = (...argv: string[]) => runCommand(t.broker, 'forget', ...argv, '--yes');
    const start = (service: string, subject: string, options = {}, server = {}) =>
      t.app({ controllers: [listenerFor(subject, options, () => 0)], server: { service, ...server } });
    const failure = (text: string) => ({ exitCode: 2, err: expect.stringContaining(text) });
    const createAdmin = () => {
      const admin = new StanAdmin({ servers: t.broker.url, driver: t.broker.driver });
      cleanUpAfterTest(() => admin.close());
      return admin;
    };
    async function createShop() {
      const shop = await createOperatorStream(t, {});
      const { stream, manager } = shop;
      const service = fresh('orders');
      await (await start(service, shop.subject)).close();
      return {
        ...shop,
        service,
        addForeign: (config = {}) =>
          manager.consumers.add(stream, { durable_name: service, ack_policy: 'explicit', ...config }),
        list: async () =>
          (await manager.consumers.list(stream).next()).flatMap(({ config }) => config.durable_name ?? []),
      };
    }

    it('--durable removes the old durables of a running service whose durableName has changed', async () => {
      const { service, subject, list } = await createShop();
      await start(service, subject, {}, { subscription: { durableName: 'restored' } });
      const { exitCode, err } = await forget(service, '--durable', service);
      expect(exitCode, err).toBe(0);
      expect(await list()).toEqual([expect.stringMatching(/^restored/)]);
    });

    it('--durable fails for a durable in use, for an unknown name, and with --database', async () => {
      const { service, subject, list } = await createShop();
      await start(service, subject, { durableName: 'new' });
      await eventually(async () => (await t.broker.facts.subscriptions(subject)).some((one) => !one.is_offline));
      expect(await forget(service, '--durable', 'new')).toMatchObject(failure('still reads'));
      expect(await forget(service, '--durable', 'old')).toMatchObject(failure('has no durable "old"'));
      expect(await forget(service, '--durable', '')).toMatchObject({ exitCode: 2 });
      expect(await forget(service, '--durable', service, '--database', 'unused')).toMatchObject(
        failure('omit --durable'),
      );
      expect(await list()).toHaveLength(2);
    });

    it('--durable fails if two durables on a subject have that name', async () => {
      const { service, subject, addForeign, list } = await createShop();
      await addForeign({ filter_subject: subject });
      expect(await forget(service, '--durable', service)).toMatchObject(failure('matches 2 durables'));
      expect(await list()).toHaveLength(2);
    });

    it('--durable keeps the dead-letter requests for the durable that stays', async () => {
      const { service, subject, publish } = await createShop();
      await (await start(service, subject, { durableName: 'new' })).close();
      await publish(1);
      const { deadLetters } = createAdmin();
      await deadLetters.add({ service, subject, sequences: [1] });
      expect(await forget(service, '--channel', subject, '--durable', service)).toMatchObject({ exitCode: 0 });
      await start(service, subject, { durableName: 'new' });
      await eventually(async () => expect((await deadLetters.list({ service })).items).toHaveLength(1));
    });

    it('changes nothing if a durable is created during the confirmation', async () => {
      const { service, other, list } = await createShop();
      const confirm = async () => (await start(service, other)).close();
      await expect(createAdmin().forget({ service, confirm })).rejects.toThrow('during the confirmation');
      expect(await list()).toHaveLength(2);
    });

    it.each([false, true])(
      'deletes the consumer of a subject that has left its stream (--channel: %s)',
      async (isNamed) => {
        const { service, stream, subject, other, manager, list } = await createShop();
        await manager.streams.update(stream, { subjects: [other] });
        expect(await forget(service, ...(isNamed ? ['--channel', `${subject}@${stream}`] : []))).toMatchObject({
          exitCode: 0,
        });
        expect(await list()).toEqual([]);
      },
    );

    it("--channel keeps another program's consumer of the same name that also reads other subjects", async () => {
      const { service, stream, subject, other, addForeign, list } = await createShop();
      await addForeign({ filter_subjects: [subject, other] });
      const err = expect.stringContaining(`nats consumer rm ${stream} ${service}`);
      expect(await forget(service, '--channel', subject)).toMatchObject({ exitCode: 0, err });
      expect(await forget(service, '--channel', subject)).toMatchObject({ exitCode: 2, err });
      expect(await list()).toEqual([service]);
    });

    it("--channel warns and deletes another program's consumer of several subjects if no service has its name", async () => {
      const { subject, other, addForeign, list } = await createShop();
      const name = fresh('legacy');
      await addForeign({ durable_name: name, filter_subjects: [subject, other] });
      const err = expect.stringContaining('loses its position on all of them');
      expect(await forget(name, '--channel', subject)).toMatchObject({ exitCode: 0, err });
      expect(await list()).not.toContain(name);
    });

    it("keeps another program's consumer without a filter that is named like the service, also when repeated", async () => {
      const { service, addForeign, list } = await createShop();
      await addForeign();
      expect(await forget(service)).toMatchObject({ exitCode: 0, out: expect.not.stringContaining('>@') });
      expect(await forget(service)).toMatchObject(failure('nats consumer rm'));
      expect(await list()).toEqual([service]);
    });

    describe('--database, if another service has a group of the same name', () => {
      const postgres = usePostgres();
      const inbox = { inbox: { id: 'delivery' } };
      const versioned = (version: number) => ({ version: { stream: 'order', key: String, version: () => version } });
      const warned = { exitCode: 0, err: expect.stringContaining('another service reads') };

      /** Both services handle one event, and then the first one stops. */
      async function startTwo(options: object, table: string, isShared: boolean, movedSubject?: string) {
        const [group, first, schema] = [fresh('audit'), fresh('orders'), postgres.schema()];
        const count = async (where = schema) =>
          (await postgres.pool.query(`SELECT FROM ${where}.${table} WHERE consumer !~ '#runs$|^_retention$'`)).rows
            .length;
        const run = async (service: string, where: string) => {
          const store = new PostgresEventStore(fromPg(postgres.pool), { schema: where });
          const subject = movedSubject ?? fresh('paid');
          const app = await start(service, subject, { ...durableQueue(group), ...options }, { store });
          const before = await count(where);
          await (await t.client()).emitAsync(subject, service);
          await eventually(async () => (await count(where)) > before);
          return app;
        };
        await (await run(first, schema)).close();
        const second = fresh('billing');
        const other = await run(second, isShared ? schema : postgres.schema());
        const forgetGroup = (service = first) =>
          forget(`${service}/${group}`, '--database', postgres.url, '--schema', schema);
        return { second, other, count, forgetGroup };
      }

      it.each([
        ['inbox', inbox],
        ['parked', versioned(5)],
      ])('fails if that service is running and has rows in the table %s', async (table, options) => {
        const { forgetGroup, count } = await startTwo(options, table, true);
        expect(await forgetGroup()).toMatchObject(failure('another service reads'));
        expect(await count()).toBe(2);
      });

      it('warns and deletes the old inbox ids if the group has moved to that service and its store', async () => {
        const { forgetGroup, count } = await startTwo(inbox, 'inbox', false, fresh('paid'));
        expect(await forgetGroup()).toMatchObject(warned);
        expect(await count()).toBe(0);
      });

      it('forgets both groups in turn if both services are stopped', async () => {
        const { second, other, forgetGroup, count } = await startTwo(inbox, 'inbox', true);
        await other.close();
        expect(await forgetGroup()).toMatchObject(warned);
        expect(await forgetGroup(second)).toMatchObject({ exitCode: 0 });
        expect(await count()).toBe(0);
      });

      it.each([
        ['inbox', inbox],
        ['versions', versioned(0)],
      ])('warns and clears the table %s if that service has another store', async (table, options) => {
        const { forgetGroup, count } = await startTwo(options, table, false);
        expect(await forgetGroup()).toMatchObject(warned);
        expect(await count()).toBe(0);
      });
    });
  },
  { withoutEmbedded: true, needs: ['nack'], hasOwnStreams: true },
);
