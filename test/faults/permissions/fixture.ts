// Gives each user the permissions of the manual, so that a test can fail if the server logs a violation.
import { Controller } from '@nestjs/common';
import type { Type } from '@nestjs/common';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { NonRetriableException, StanCron } from 'nestjs-stan';
import { StanAdmin } from 'nestjs-stan/admin';
import { jetstream } from 'nestjs-stan/jetstream';
import type { JetStreamOptions } from 'nestjs-stan/jetstream';
import { expect } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { listenerFor } from '../../support/contract.js';
import { freePort } from '../../support/free-port.js';
import { startRealServer } from '../../support/real-server.js';
import type { ServerKind } from '../../support/real-server.js';
import { createResponder } from '../../support/requests.js';
import { runCommand, startCommand } from '../../support/run-command.js';
import { startServiceApp } from '../../support/service-app.js';
import { eventually, latch } from '../../support/wait.js';

const page = readFileSync(new URL('../../../docs/reference/permissions.md', import.meta.url), 'utf8');

/** The cells of each row of the table under a heading. */
export function readTable(heading: string): string[][] {
  const section = page.split(/^## /m).find((text) => text.startsWith(heading)) ?? '';
  const rows = section.split('\n').filter((line) => line.startsWith('|'));
  expect(rows.length, heading).toBeGreaterThan(2);
  return rows.slice(2).map((row) => row.split('|').slice(1, -1));
}

export function toPermissions(rows: readonly string[][], inboxPrefix: string, api: string) {
  const placeholders = { '<events>': 'order.>', '<requests>': 'price.get', '_INBOX.>': `${inboxPrefix}.>` };
  const readColumn = (column: number) =>
    rows
      .flatMap((row) => [...row[column]!.matchAll(/`([^`]+)`/g)])
      .map(([, subject = '']) => (Reflect.get(placeholders, subject) ?? subject).replace('<service>', 'shop'))
      .map((subject: string) => subject.replace('$JS.API', () => api));
  return { publish: readColumn(1), subscribe: readColumn(2) };
}

function startServer(kind: ServerKind, config: string) {
  const folder = mkdtempSync(join(tmpdir(), 'nestjs-stan-permissions-'));
  cleanUpAfterTest(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, 'nats.conf'), config);
  return startRealServer({ kind, args: ['-c', join(folder, 'nats.conf')] });
}

/** Starts a server with the domain `hub`, and returns its leaf node, which has this configuration. */
async function startLeafNode(config: string) {
  const address = `127.0.0.1:${await freePort()}`;
  await startServer('jetstream', `jetstream { domain: hub }\nleafnodes { listen: "${address}" }`);
  const remote = `leafnodes { remotes: [{ url: "nats://${address}" }] }`;
  const leaf = await startServer('jetstream', `jetstream { domain: leaf }\n${remote}\n${config}`);
  await eventually(async () =>
    (await (await fetch(`${leaf.monitoringUrl}/leafz?subs=1`)).text()).includes('$JS.hub.API'),
  );
  return leaf;
}

/** Where the JetStream domain `hub` is: on the server that the users connect to, or behind that leaf node. */
type DomainLocation = 'local' | 'remote';

/** On JetStream each user has its own inbox prefix, so that no permission is covered by `_INBOX.>` by accident. */
export async function startSystem(
  kind: ServerKind,
  rowsByUser: Record<string, readonly string[][]>,
  location?: DomainLocation,
) {
  const getPrefix = (user: string) => (kind === 'stan' ? '_INBOX' : `_${user}`);
  const users = Object.entries(rowsByUser).map(([user, rows]) => ({
    user,
    password: 'secret',
    permissions: toPermissions(rows, getPrefix(user), location === 'remote' ? '$JS.hub.API' : '$JS.API'),
  }));
  const config = [
    `authorization: ${JSON.stringify({ users: [...users, { user: 'server', password: 'secret' }] })}`,
    kind === 'stan' ? 'streaming { username: server, password: secret }' : '',
    location === 'local' ? 'jetstream { domain: hub }' : '',
  ].join('\n');
  const server = await (location === 'remote' ? startLeafNode(config) : startServer(kind, config));
  const { url, clusterId, monitoringUrl } = server;
  const domain = location && { domain: 'hub' };
  const getBroker = (options?: JetStreamOptions) => ({
    url,
    clusterId,
    ...(kind === 'jetstream' && { driver: jetstream({ ...domain, ...options }) }),
  });
  const broker = getBroker();
  const login = (user: string) => ({
    user,
    pass: 'secret',
    ...(kind === 'jetstream' && { inboxPrefix: getPrefix(user) }),
  });
  const cli = (user: string) => ({
    ...broker,
    ...(kind === 'stan' && { monitoringUrl }),
    cliEnv: {
      NATS_DRIVER: kind,
      NATS_USER: user,
      NATS_PASSWORD: 'secret',
      ...(kind === 'jetstream' && { NATS_INBOX_PREFIX: getPrefix(user) }),
      ...(domain && { NATS_JS_DOMAIN: domain.domain }),
    },
  });
  return {
    server,
    cli,
    startService: (controllers: Type[], answerRequests = false, options?: JetStreamOptions) =>
      startServiceApp(getBroker(options), {
        controllers,
        options: { service: 'shop', answerRequests, connection: login('shop') },
      }),
    openAdmin: (user: string) => {
      const admin = new StanAdmin({ servers: url, driver: broker.driver, connection: login(user) });
      cleanUpAfterTest(() => admin.close());
      return admin;
    },
    /** Resolves with what the command has printed. */
    run: async (user: string, line: string, exitCode = 0) => {
      const outcome = await runCommand(cli(user), ...line.split(' '));
      expect(outcome.exitCode, `${line}\n${outcome.out}${outcome.err}`).toBe(exitCode);
      return outcome.out;
    },
    listViolations: () => [
      ...new Set(server.log.flatMap((line) => /"?(?:\$G\/)?user:.*Violation.*|Violation.*/i.exec(line) ?? [])),
    ],
  };
}

type System = Awaited<ReturnType<typeof startSystem>>;

/** Runs what both brokers have: an event, dead letters, a pause, and the commands for them. */
export async function runCommonFeatures(system: System, reader: string, operator: string) {
  const { run } = system;
  const handled: string[] = [];
  const hanging = latch<number>();
  let isFixed = false;
  const service = await system.startService([
    listenerFor('order.placed', {}, async ({ id }: { id: string }, context) => {
      if (id.startsWith('bad') && !isFixed) throw new NonRetriableException('too heavy');
      if (id === 'stuck') {
        hanging.open(context.getSequence());
        await once(context.signal, 'abort');
        context.signal.throwIfAborted();
      }
      handled.push(id);
    }),
  ]);
  const deadLetters: number[] = [];
  service.server.on('deadLettered', ({ sequence }) => deadLetters.push(sequence));
  for (const id of ['good', 'bad-1', 'bad-2', 'bad-3']) await service.client.emitAsync('order.placed', { id });
  await eventually(() => expect([handled, deadLetters.length]).toEqual([['good'], 3]));
  expect(service.server.problems()).toEqual([]);

  const tail = startCommand(system.cli(reader), 'tail', 'order.placed');
  const lines = [
    'lag',
    'channels',
    'paused',
    'peek order.placed',
    'find order.placed --id good',
    'doctor --fail-on error',
  ];
  await Promise.all(
    [...lines, 'dead-letters list --service shop', 'dead-letters show 1 --service shop'].map((line) =>
      run(reader, line),
    ),
  );
  isFixed = true;
  await run(operator, 'dead-letters replay 1 --service shop --to-subject');
  await run(operator, 'dead-letters replay 2 --service shop --handler');
  await run(operator, 'dead-letters drop 3 --service shop');
  await eventually(() => expect(handled).toHaveLength(3));
  await run(operator, 'pause order.placed --service shop');
  await run(operator, 'resume order.placed --service shop');
  await service.client.emitAsync('order.placed', { id: 'stuck' });
  const sequence = await hanging.wait();
  await run(operator, `dead-letters add order.placed --service shop --sequence ${sequence}`);
  await eventually(() => expect(deadLetters).toHaveLength(4));
  tail.io.stop();
  expect(await tail.ended).toBe(0);
  await service.close();
}

/** Runs what only JetStream has, and requests. The user `operator` runs the commands. */
export async function runOptionalFeatures(system: System) {
  const runs: string[] = [];
  @Controller()
  class Jobs {
    @StanCron('order.export', '0 0 1 1 *', { noOverlap: true })
    export(): void {
      runs.push('job');
    }
  }
  const limits = { rateLimit: { perSecond: 100 }, perKey: { key: String, perSecond: 100 } };
  const service = await system.startService(
    [
      Jobs,
      createResponder('price.get', () => 45),
      listenerFor('order.paid', { singleActive: true, concurrency: 1 }, (name: string) => void runs.push(name)),
      listenerFor('order.shipped', { ...limits, backoffMs: [3_600_000], retry: false }, (name: string) => {
        if (name === 'lost' || runs.push('retry') === 1) throw new Error('the partner is down');
      }),
    ],
    true,
  );
  const { client } = service;
  await client.emitAsync('order.shipped', 'parcel');
  await eventually(async () => expect(await system.run('operator', 'retries list')).toContain('order.shipped'));
  await client.emitAsync('order.paid', 'expiring', { ttlMs: 60_000 });
  await client.emitAsync('order.paid', 'delayed', { delayMs: 1 });
  await client.emitAsync('order.paid', 'cancelled', { id: 'c', delayMs: 3_600_000 });
  expect(await client.cancel('order.paid', 'c')).toBe(true);
  expect(await client.sendAsync('price.get')).toBe(45);
  await system.run('operator', 'retries retry --service shop --all');
  await system.run('operator', 'schedules run order.export');
  await eventually(() => expect(runs.toSorted()).toEqual(['delayed', 'expiring', 'job', 'retry', 'retry']));
  const deadLettered = latch();
  service.server.on('deadLettered', () => deadLettered.open());
  await client.emitAsync('order.shipped', 'lost');
  await eventually(async () => expect(await system.run('operator', 'retries list')).toContain('lost'));
  await system.run('operator', 'retries dead-letter --service shop --all');
  await deadLettered.wait();

  const exporter = startCommand(system.cli('operator'), 'exporter', '--listen', '127.0.0.1:0');
  const admin = system.openAdmin('operator');
  const [{ unavailable, findings }] = await Promise.all([
    admin.overview(),
    admin.throughput(),
    admin.running.list(),
    admin.delayed.list(),
    system.run('operator', 'schedules list'),
  ]);
  expect(unavailable).toEqual([]);
  expect(findings.map(({ rule }) => rule)).not.toContain('health-unchecked');
  exporter.io.stop();
  expect(await exporter.ended).toBe(0);
  expect(service.server.problems()).toEqual([]);
  await service.close();
}
