// Follows procedures of the manual with the options and commands of their pages, and with no pause between the steps.
import { runInThisContext } from 'node:vm';
import { NonRetriableException, StanOutbox, startService } from 'nestjs-stan';
import { fromPg, PostgresEventStore } from 'nestjs-stan/postgres';
import { expect, it } from 'vitest';
import { contract, listenerFor, upTo } from '../support/contract.js';
import type { Contract } from '../support/contract.js';
import { readSnippets } from '../support/manual.js';
import { usePostgres } from '../support/postgres/use-postgres.js';
import { runCommand } from '../support/run-command.js';
import { startServiceApp } from '../support/service-app.js';
import { eventually, quietFor } from '../support/wait.js';

const postgres = usePostgres();
const inbox = { id: 'header' } as const;
const patiently = { timeoutMs: 30_000 };

/** The pages name their service, so each procedure gets its own broker. */
function procedure(title: string, test: (t: Contract) => Promise<void>): void {
  contract('a procedure of the manual', (t) => it(title, () => test(t)), { withoutEmbedded: true });
}

function evaluate(code: string, variables: Record<string, unknown>) {
  return runInThisContext(`({ ${Object.keys(variables).join()} }) => ${code}`)(variables);
}

/** Runs a command, with values for its placeholders. */
async function run({ broker }: Contract, command: string, values: Record<string, string> = {}): Promise<string> {
  const argv = command.split(/\s+/).map((word) => values[word] ?? word);
  const { exitCode, out, err } = await runCommand(broker, ...argv);
  expect(exitCode, `${command}: ${out}${err}`).toBe(0);
  return out;
}

async function listIds(table: string): Promise<number[]> {
  return (await postgres.pool.query(`SELECT id FROM ${table} ORDER BY id`)).rows.map(({ id }) => id);
}

const insertInto =
  (table: string) =>
  ({ id }, context) =>
    context.getTransaction().query(`INSERT INTO ${table} VALUES ($1)`, [id]);

procedure('a restore applies each event once, repeats no mail, and leaves no old durable', async (t) => {
  const snippet = readSnippets('reference/event-store.md', 'Restoring a backup');
  const [schema, billingSchema] = [postgres.schema(), postgres.schema()];
  await postgres.pool.query(`CREATE SCHEMA ${schema}; CREATE TABLE ${schema}.booked (id int)`);
  await postgres.pool.query(`CREATE TABLE ${schema}.audited (id int); CREATE TABLE ${schema}.receipts (id int)`);
  await postgres.pool.query(`CREATE TABLE ${schema}.shipped (id int PRIMARY KEY)`);
  const upsert = ({ id }) =>
    postgres.pool.query(`INSERT INTO ${schema}.shipped VALUES ($1) ON CONFLICT DO NOTHING`, [id]);
  const createStore = (name: string) => new PostgresEventStore(fromPg(postgres.pool), { schema: name });
  const mails: number[] = [];
  let isBroken = true;
  async function startOrders(restored = {}) {
    const book = async (payment: { id: number }, context) => {
      if (isBroken) throw new NonRetriableException('a bug');
      await insertInto(`${schema}.booked`)(payment, context);
      await outbox.add(context.getTransaction(), 'receipt', payment);
    };
    const audit = { inbox, queueGroup: 'audit', durableName: 'audit', ...restored };
    let outbox: StanOutbox;
    return startServiceApp(t.broker, {
      options: { service: 'orders', store: createStore(schema), outbox: true },
      controllers: [
        listenerFor('paid', { inbox, ...restored }, book),
        listenerFor('paid', audit, insertInto(`${schema}.audited`)),
        listenerFor('shipped', restored, upsert),
        listenerFor('welcome', {}, ({ id }) => void mails.push(id)),
      ],
      start: (app) => ((outbox = app.get(StanOutbox)), startService(app, 0, '127.0.0.1')),
    });
  }
  await startServiceApp(t.broker, {
    options: { service: 'billing', store: createStore(billingSchema) },
    controllers: [listenerFor('receipt', { inbox }, insertInto(`${schema}.receipts`))],
  });
  const client = await t.client();
  const emit = (id: number) =>
    Promise.all(
      ['paid', 'shipped', 'welcome'].map((subject) => client.emitAsync(subject, { id }, { id: `${subject}-${id}` })),
    );
  const expectEffects = (count: number) =>
    eventually(async () => {
      for (const table of ['booked', 'audited', 'shipped', 'receipts'])
        expect(await listIds(`${schema}.${table}`), table).toEqual(upTo(count));
      expect(mails.toSorted((one, other) => one - other)).toEqual(upTo(count));
    }, patiently);

  let orders = await startOrders();
  await emit(0);
  await eventually(async () => expect(await run(t, 'dead-letters list --service orders')).toContain('a bug'));
  isBroken = false;
  const time = new Date();
  await emit(1);
  const tables = ['booked', 'audited', 'shipped', 'inbox'].map((table) => `${schema}.${table}`);
  await eventually(async () =>
    expect(await Promise.all(tables.slice(0, 3).map(listIds))).toEqual([[1], [0, 1], [0, 1]]),
  );
  for (const table of tables) await postgres.pool.query(`CREATE TABLE ${table}_backup AS TABLE ${table}`);
  await run(t, 'dead-letters replay --all --handler --service orders');
  for (const id of [2, 3, 4]) await emit(id);
  await expectEffects(5);

  await orders.close();
  for (const table of tables)
    await postgres.pool.query(`TRUNCATE ${table}; INSERT INTO ${table} TABLE ${table}_backup`);
  const { durableName, startAt } = evaluate(`(${snippet('{ durableName')})`, { time });
  orders = await startOrders({ durableName, startAt });
  const [, SEQUENCE] = /^ *(\d+) .*replayed/m.exec(await run(t, snippet('dead-letters list')))!;
  await run(t, snippet('dead-letters replay'), { SEQUENCE });
  await run(t, `${snippet('forget')} --yes`, { OLD_NAME: 'orders', SUBJECT: 'paid' });
  await run(t, `${snippet('forget')} --yes`, { OLD_NAME: 'orders', SUBJECT: 'shipped' });
  await run(t, `${snippet('forget')} --yes`, { orders: 'orders/audit', OLD_NAME: 'audit', SUBJECT: 'paid' });
  await orders.close();
  await startOrders({ durableName });

  await emit(5);
  await expectEffects(6);
  await eventually(async () => expect(await run(t, 'lag')).not.toMatch(/ yes /));
  await eventually(async () => (await postgres.pool.query(`TABLE ${schema}.outbox`)).rowCount === 0);
  await quietFor(500);
  await expectEffects(6);
});

procedure('a rebuild of a read model in its own group fills its table, and repeats no mail', async (t) => {
  const snippet = readSnippets('reference/event-store.md', 'Rebuilding a read model');
  const table = `public.${postgres.schema()}`;
  await postgres.pool.query(`CREATE TABLE ${table} (id int)`);
  const mails: unknown[] = [];
  const start = (options = {}) =>
    startServiceApp(t.broker, {
      options: { service: 'orders', store: new PostgresEventStore(fromPg(postgres.pool)) },
      controllers: [
        listenerFor('paid', { inbox, queueGroup: 'view', durableName: 'view', ...options }, insertInto(table)),
        listenerFor('paid', {}, (payment) => void mails.push(payment)),
      ],
    });
  const client = await t.client();
  const emit = (id: number) => client.emitAsync('paid', { id }, { id: `paid-${id}` });
  const expectEffects = (count: number) =>
    eventually(async () => expect([await listIds(table), mails.length]).toEqual([upTo(count), count]), patiently);

  const orders = await start({ startAt: 'new' });
  for (const id of upTo(5)) await emit(id);
  await expectEffects(5);

  await orders.close();
  await run(t, `${snippet('forget')} --yes`, { URL: postgres.url });
  await postgres.pool.query(`TRUNCATE ${table}`);
  await start({ startAt: 'first' });

  await emit(5);
  await expectEffects(6);
});

procedure('a renamed service keeps its position, its pauses and its dead letters', async (t) => {
  const example = readSnippets('guide/configuration.md', 'Defaults')('StanModule.forRoot(');
  const renamed = evaluate(example, { StanModule: { forRoot: (options) => options } });
  const runs: string[] = [];
  let isBroken = true;
  const handle = (subject: string) => {
    if (isBroken && subject === 'invoice') throw new NonRetriableException('a bug');
    runs.push(subject);
  };
  const subjects = ['invoice', 'paid', 'refund'];
  const controllers = subjects.map((subject) => listenerFor(subject, {}, handle));

  const orders = await startServiceApp(t.broker, { options: { service: 'orders' }, controllers });
  await run(t, 'pause refund --service orders');
  for (const subject of subjects) await orders.client.emitAsync(subject, subject);
  await eventually(async () => expect(await run(t, 'dead-letters list --service orders')).toContain('a bug'));
  await eventually(() => runs.includes('paid'));
  await orders.close();
  isBroken = false;

  await startServiceApp(t.broker, { options: renamed, controllers });
  await run(t, 'dead-letters replay --all --handler --service orders');
  await eventually(() => runs.includes('invoice'));
  await quietFor(500);
  expect(runs).toEqual(['paid', 'invoice']);
  await run(t, 'resume refund --service orders');
  await eventually(() => expect(runs).toEqual(['paid', 'invoice', 'refund']));
});
