// @module-tag gate-on-jetstream
// @module-tag starts-first
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFile, chmod, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { EmbeddedPostgres } from '../../sample-app/database/embedded-postgres.js';
import { cleanUpAfterTest } from '../support/cleanup.js';
import type { Contract } from '../support/contract.js';
import { contract } from '../support/contract.js';
import { freePort } from '../support/free-port.js';
import { fresh } from '../support/fresh.js';
import { createDataDirectory } from '../support/postgres/data-directory.js';
import { describeWithPgBouncer, startPgBouncer } from '../support/postgres/pgbouncer.js';
import { query } from '../support/postgres/replicated-postgres.js';
import { bundleProgram } from '../support/processes/bundle.js';
import { rounds } from '../support/scope.js';
import { retryStart } from '../support/start-retries.js';
import { eventually } from '../support/wait.js';

const ordersPerFault = 200 * rounds;
const patient = { timeoutMs: 120_000, intervalMs: 100 };
const program = join(import.meta.dirname, '../support/processes/ledger-member.mjs');

contract(
  'instances that write their events with the COMMIT',
  (t) => {
    const declareTests = (isPooled: boolean) => {
      it('keep the commit order beside an instance without pipelining', { timeout: 600_000 }, async ({ annotate }) => {
        const { summary, errors } = await run(t, isPooled);
        await annotate(JSON.stringify({ ...summary, ...errors }));
        expect(errors).toEqual({ appliedTwice: 0, lost: 0, outOfOrder: 0, rolledBackButPublished: 0 });
        expect(Object.keys(summary.ordersByInstance).sort()).toEqual(['other', 'pipelined']);
      });
    };
    describe('directly', () => declareTests(false));
    describeWithPgBouncer('through PgBouncer', () => declareTests(true));
  },
  { clock: 'real', withoutEmbedded: true },
);

async function run(t: Contract, isPooled: boolean) {
  const directUrl = await startDatabase();
  const databaseUrl = isPooled ? await startPgBouncer(directUrl) : directUrl;
  const [input, output] = [fresh('order'), fresh('accepted')];
  const { url, clusterId } = t.broker;
  const common = { url, clusterId, broker: t.name, service: fresh('orders'), input, output, databaseUrl };
  const starters = {
    other: () => startMember(program, { ...common, name: 'other' }),
    // PgBouncer before 1.21 has no prepared statements.
    pipelined: () => startMember(program, { ...common, name: 'pipelined', pipeline: true, prepare: !isPooled }),
  };
  const instances = { other: await starters.other(), pipelined: await starters.pipelined() };
  const kill = async (name: keyof typeof instances) => {
    const exited = once(instances[name], 'close');
    instances[name].kill('SIGKILL');
    await exited;
    instances[name] = await starters[name]();
  };
  const terminate = () =>
    query(
      directUrl,
      `SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()`,
    );

  const client = await t.client();
  const untilApplied = (count: number) =>
    eventually(async () => (await query(directUrl, 'SELECT DISTINCT n FROM ledger')).length >= count, {
      ...patient,
      what: `${count} orders`,
    });
  let orders = 0;
  for (const fault of [terminate, () => kill('pipelined'), terminate, () => kill('other'), () => undefined]) {
    const numbers = Array.from({ length: ordersPerFault }, () => (orders += 1));
    const withDuplicates = numbers.flatMap((n) => (n % 10 === 0 ? [n, n] : n));
    const published = Promise.all(withDuplicates.map((n) => client.emitAsync(input, { n })));
    await untilApplied(orders - ordersPerFault * 0.8);
    await fault();
    await published;
  }
  await untilApplied(orders);
  await eventually(async () => (await query(directUrl, 'SELECT FROM nestjs_stan.outbox')).length === 0, patient);

  const messages = await (await t.rawClient()).readAll(output);
  await eventually(async () => messages.length >= (await t.broker.facts.storedCount(output)), patient);
  const ledger = await query(directUrl, 'SELECT * FROM ledger ORDER BY pg_xact_commit_timestamp(transaction)');
  return compare(
    ledger,
    messages.map((message) => JSON.parse(String(message.getData()))),
  );
}

interface Event {
  readonly id: string;
  readonly key: string;
}

/** The relay may publish an event again, so only its first copy counts for the order. */
function compare(ledger: readonly { n: number; instance: string; events: Event[] }[], stored: readonly Event[]) {
  const committed = ledger.flatMap(({ events }) => events);
  const [committedIds, storedIds] = [committed, stored].map((events) => new Set(events.map(({ id }) => id)));
  let outOfOrder = 0;
  for (const key of new Set(committed.map((event) => event.key))) {
    const [expected, published] = [committed, stored].map((events) => [
      ...new Set(events.filter((event) => event.key === key).map(({ id }) => id)),
    ]);
    outOfOrder += expected.filter((id, index) => published[index] !== id).length;
  }
  const ordersByInstance: Record<string, number> = {};
  for (const { instance } of ledger) ordersByInstance[instance] = (ordersByInstance[instance] ?? 0) + 1;
  return {
    summary: { ordersByInstance, events: committed.length, publishedAgain: stored.length - storedIds.size },
    errors: {
      appliedTwice: ledger.length - new Set(ledger.map(({ n }) => n)).size,
      lost: committed.filter(({ id }) => !storedIds.has(id)).length,
      outOfOrder,
      rolledBackButPublished: [...storedIds].filter((id) => !committedIds.has(id)).length,
    },
  };
}

async function startDatabase(): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'nestjs-stan-postgres-'));
  cleanUpAfterTest(() => rm(folder, { recursive: true, force: true }));
  // Under root, Postgres runs as another user.
  await chmod(folder, 0o755);
  const data = join(folder, 'data');
  await createDataDirectory(data);
  await appendFile(join(data, 'postgresql.conf'), 'track_commit_timestamp = on\n');
  const postgres = await retryStart('Postgres', async () =>
    EmbeddedPostgres.start({ folder: data, port: await freePort() }),
  );
  cleanUpAfterTest(() => postgres.stop());
  await query(postgres.url, 'CREATE TABLE ledger (n int, instance text, events json, transaction xid)');
  return postgres.url;
}

async function startMember(file: string, settings: object) {
  const args = [await bundleProgram(file), JSON.stringify(settings)];
  const child = spawn(process.execPath, args, { stdio: ['pipe', 'pipe', 'inherit'] });
  cleanUpAfterTest(() => child.kill('SIGKILL'));
  await new Promise<void>((ready, reject) => {
    child.stdout.on('data', (text: Buffer) => String(text).includes('ready') && ready());
    child.once('close', (code) => reject(new Error(`the instance has ended with ${String(code)}`)));
  });
  return child;
}
