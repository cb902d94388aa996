// Replays the Dockerfiles, and runs what their last stages contain. Needs the npm registry and micromamba.
import { execFile } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import pg from 'pg';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { parse } from 'yaml';
import { services } from '../../sample-app/service/service-environment.js';
import { parsePageDockerfile, replayDockerfile } from '../../scripts/replay-dockerfile.mjs';
import { startInfraCluster } from '../e2e/infra/jetstream-cluster.js';
import { readCompose, readInfra, readManifests, resolveEnvironment } from '../e2e/infra/manifests.js';
import { startProcess, startServer } from '../e2e/infra/processes.js';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { freePort } from '../support/free-port.js';
import { startPostgres } from '../support/postgres/use-postgres.js';
import { startRealServer } from '../support/real-server.js';
import { eventually } from '../support/wait.js';

const root = join(import.meta.dirname, '../..');
const work = mkdtempSync(join(tmpdir(), 'nestjs-stan-images-'));
const run = promisify(execFile);
const polling = { timeoutMs: 300_000, intervalMs: 1_000 };
const buildTimeoutMs = 1_800_000;

afterAll(() => rm(work, { recursive: true, force: true }), buildTimeoutMs);

describe('the image of infra/Dockerfile', () => {
  const compose = readCompose().services;
  let image;

  beforeAll(async () => {
    image = await replayDockerfile({
      dockerfile: readInfra('Dockerfile'),
      ignore: readInfra('Dockerfile.dockerignore').split('\n'),
      context: root,
      folder: join(work, 'sample'),
    });
  }, buildTimeoutMs);

  it('pays an order on JetStream', async () => {
    await payOrder(
      await startShop(
        services.map((name) => `${name}-jetstream`),
        await startInfraCluster(),
      ),
    );
  });

  it('pays an order on NATS Streaming, and runs the exporter and the copier of the manifests', async () => {
    const [stan, jetStream] = [await startStan(), await startRealServer({ kind: 'jetstream' })];
    await payOrder(await startShop(services, stan));
    const urls = { NATS_URL: stan.url, NATS_MONITORING_URL: `http://127.0.0.1:${stan.monitoringPort}` };

    const exporter = getCommand(findManifest('Deployment', 'stan-exporter'));
    const trigger = new URL(findManifest('ScaledObject', 'orders').spec.triggers[0].metadata.url);
    const address = `127.0.0.1:${await freePort()}`;
    const args = exporter.args.map((word) => (word === `0.0.0.0:${trigger.port}` ? address : word));
    startContainer(image, { ...exporter.env, ...urls }, args);
    trigger.host = address;
    await waitForResponse(trigger.href, { lag: 0 });

    const copier = getCommand(findManifest('Deployment', 'migrate-copy'));
    const copy = startContainer(image, { ...copier.env, ...urls, NATS_TO_URL: jetStream.url }, copier.args);
    await eventually(() => expect(copy.output()).toMatch(/ [1-9]\d* events copied, all caught up/), polling);
  });

  function startStan() {
    return startServer(String(compose['nats-streaming']?.command).split(' '));
  }

  /** Starts these services of Compose, and waits for their health checks. Only addresses are substituted. */
  async function startShop(names: readonly string[], broker: { url: string }) {
    const { url, client } = await startDatabase();
    // One query would be one transaction, in which Postgres cannot create a database.
    for (const statement of readInfra('postgres/create-databases.sql').split(';')) await client.query(statement);
    return Promise.all(
      names.map(async (name) => {
        const { command, environment, healthcheck } = compose[name]!;
        const port = String(await freePort());
        const database = new URL(new URL(environment!['DATABASE_URL']!).pathname, url).href;
        const addresses = { NATS_URL: broker.url, DATABASE_URL: database, HOST: '127.0.0.1', PORT: port };
        startContainer(image, { ...environment, ...addresses }, command);
        const [, program, ...args] = healthcheck!.test.map((word) => word.replace(environment!['PORT']!, port));
        await eventually(() => run(program!, args, { env: image.env }), { ...polling, what: `${name} to be healthy` });
        return `http://127.0.0.1:${port}`;
      }),
    );
  }

  async function payOrder([tickets, orders]: string[]) {
    const ticket = await request(`${tickets}/tickets`, { title: 'Concert', price: 20 });
    await waitForResponse(`${orders}/ticket-copies`, [{ id: ticket.id }]);
    const order = await request(`${orders}/orders`, { ticketId: ticket.id });
    await waitForResponse(`${tickets}/tickets/${ticket.id}`, { orderId: order.id });
    await request(`${orders}/orders/${order.id}/payment`, {});
    expect(await request(`${orders}/orders`)).toMatchObject([{ id: order.id, price: 20, payment: 'paid' }]);
  }
});

describe('the image of docs/start/example-service.md', () => {
  const page = readFileSync(join(root, 'docs/start/example-service.md'), 'utf8');

  it('books a payment, with the variables of its manifest', async () => {
    const { dockerfile, ignore } = parsePageDockerfile(page);
    const image = await replayDockerfile({
      // The page has this step only until the first publish, but the test always installs a tarball.
      dockerfile: dockerfile.replace('COPY package*.json ./', 'COPY package*.json nestjs-stan-*.tgz ./'),
      ignore,
      context: await createApp(),
      folder: join(work, 'example'),
    });
    const [broker, { url, client }] = [await startRealServer({ kind: 'jetstream' }), await startDatabase()];
    const manifest = parse(/```yaml\n(.*?)```/s.exec(page)![1]!);
    const env = { ...getCommand(manifest).env, NATS_URL: broker.url, DATABASE_URL: url, PORT: `${await freePort()}` };
    startContainer(image, env);

    const { id } = await eventually(() => request(`http://127.0.0.1:${env.PORT}/orders`, { price: 20 }), polling);
    const payment = JSON.stringify({ orderId: id, amount: 20, paidAt: new Date() });
    const emit = ['node_modules/.bin/nestjs-stan', 'emit', 'payment:received', payment, '--id', id];
    await run('node', emit, { cwd: image.cwd, env: { ...image.env, ...env } });
    await eventually(async () => {
      expect((await client.query('SELECT id, paid FROM orders')).rows).toEqual([{ id, paid: 20 }]);
    }, polling);
  });

  /** Writes a Nest app with the page's files, the packed package and a lock file. */
  async function createApp() {
    const app = join(work, 'app');
    mkdirSync(join(app, 'src'), { recursive: true });
    for (const [, file, code] of page.matchAll(/```ts\n\/\/ (\S+\.ts)\n(.*?)```/gs))
      writeFileSync(join(app, 'src', file!), code!.replace('?? 3000', "?? 3000, '127.0.0.1'"));
    for (const file of ['package.json', 'tsconfig.json'])
      cpSync(join(root, 'test/consumers/nest12-esm', file), join(app, file));
    const config = { extends: './tsconfig.json', compilerOptions: { skipLibCheck: true }, exclude: ['**/*spec.ts'] };
    writeFileSync(join(app, 'tsconfig.build.json'), JSON.stringify(config));

    const { version, devDependencies: pinned } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
    const tarball = `./nestjs-stan-${version}.tgz`;
    await run(process.execPath, [join(root, 'scripts/pack.mjs'), join(app, tarball)]);
    const packages = [.../^npm i (.+)$/m.exec(page)![1]!.split(' '), '@nats-io/transport-node'];
    const npm = (...args: string[]) => run('npm', args, { cwd: app });
    // The Nest CLI needs the compiler API of TypeScript 6.
    const tools = ['@nestjs/cli', 'typescript'].map((name) => `devDependencies.${name}=${pinned[name]}`);
    await npm('pkg', 'set', 'scripts.build=nest build', ...tools);
    await npm(
      'install',
      '--package-lock-only',
      '--no-audit',
      tarball,
      ...packages.map((name) => `${name}@${pinned[name]}`),
    );
    return app;
  }
});

function startContainer({ cwd, env, entrypoint, cmd }, variables, command = cmd) {
  const [program, ...args] = [...entrypoint, ...command];
  return startProcess(program, args, { cwd, env: { ...env, ...variables } });
}

async function startDatabase() {
  const { url, stop } = await startPostgres();
  cleanUpAfterTest(stop);
  const client = new pg.Client(url);
  await client.connect();
  cleanUpAfterTest(() => client.end());
  return { url, client };
}

function findManifest(kind: string, name: string) {
  return readManifests().find((manifest) => manifest.kind === kind && manifest.metadata.name === name)!;
}

/** The arguments and variables of a workload's container. */
function getCommand(manifest) {
  const [{ args }] = manifest.spec.template.spec.containers;
  return { args, env: resolveEnvironment(manifest) };
}

/** Sends a GET, or a POST if there is a body. */
async function request(url: string, body?: object) {
  const post = { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) };
  const response = await fetch(url, body ? post : {});
  const text = await response.text();
  if (!response.ok) throw new Error(`${url} responded with ${response.status}: ${text}`);
  return JSON.parse(text);
}

function waitForResponse(url: string, expected: object) {
  return eventually(async () => expect(await request(url)).toMatchObject(expected), polling);
}
