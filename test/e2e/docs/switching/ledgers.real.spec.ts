// @module-tag long
// Follows each section of docs/reference/switching.md with its own code, beside the real old package. An old and a new
// publisher each send half of the events.
import { AckPolicy, jetstreamManager } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';
import { beforeAll, describe, expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../../support/cleanup.js';
import { findRealServer, startRealServer } from '../../../support/real-server.js';
import { runCommand } from '../../../support/run-command.js';
import { eventually } from '../../../support/wait.js';
import { createTicket, Ledger } from './ledger.js';
import { installPackages, startExample } from './services.js';
import type { Edit, Service, ServiceOptions } from './services.js';

async function startSystem(origin: 'nats' | 'stan' | 'jetstream' | 'loop') {
  const kind = origin === 'stan' ? 'stan' : 'jetstream';
  const { url, clusterId, monitoringUrl } = await startRealServer({ kind, clusterId: 'shop' });
  const manager = kind === 'jetstream' ? await connectManager(url) : undefined;
  // Beside Nest's transport, the switched publisher creates the stream.
  if (origin !== 'nats') await manager?.streams.add({ name: 'tickets', subjects: ['ticket.*'] });
  if (origin === 'loop')
    await manager.consumers.add('tickets', {
      durable_name: 'search',
      filter_subject: 'ticket.updated',
      ack_policy: AckPolicy.Explicit,
    });

  const ledger = new Ledger();
  const start = async (version: 'before' | 'after', options: ServiceOptions = {}) => {
    const env = { NATS_URL: url, SWITCHED_AT: new Date().toISOString(), ...options.env };
    const service = await startExample(`${origin}.${version}`, { ...options, env });
    (options.role === 'publisher' ? ledger.publishers : ledger.listeners).push(service);
    return service;
  };
  const command = (...argv: string[]) =>
    runCommand({ url, clusterId, monitoringUrl, cliEnv: { NATS_DRIVER: kind } }, ...argv);
  /** The page's check: `lag` has one row for the service, with nothing behind or unacked. */
  const expectNoLag = (members: unknown = expect.any(String)) =>
    eventually(async () => {
      const rows = (await command('lag')).out.split('\n').map((line) => line.split(/\s+/).slice(0, 5));
      expect(rows.filter(([subject]) => subject === 'ticket.updated')).toEqual([
        ['ticket.updated', expect.stringContaining('search'), '0', '0', members],
      ]);
    });
  const oldClient = await start('before', { role: 'publisher' });
  const newClient = await start('after', { role: 'publisher' });
  return { ledger, manager, start, command, expectNoLag, oldClient, newClient };
}

async function connectManager(servers: string) {
  const connection = await connect({ servers });
  cleanUpAfterTest(() => connection.close());
  return jetstreamManager(connection);
}

const getIds = ({ saved }: Service) => saved.map(({ id }) => id);

const addRequestHandler: Edit[] = [
  ['Payload', 'MessagePattern, Payload'],
  ['class Search {', "class Search { @MessagePattern('price.get') get(query) { return { query }; }"],
];
const query = { seat: 1 };
const hasServers = findRealServer('stan') !== undefined && findRealServer('jetstream') !== undefined;

describe.skipIf(!hasServers)('switching (needs npm run server:install)', { timeout: 400_000 }, () => {
  beforeAll(installPackages, 300_000);

  describe("from Nest's NATS transport", () => {
    it('takes over at the time of the stop, and repeats only the overlap of a rollback', async ({ annotate }) => {
      const { ledger, start, command, expectNoLag, oldClient, newClient } = await startSystem('nats');
      const old = await start('before', { edits: addRequestHandler });
      await ledger.publish();
      await ledger.expectComplete();
      expect(await newClient.call('send', query)).toEqual({ query });

      await old.stop();
      const env = { SWITCHED_AT: new Date().toISOString() };
      await ledger.publish();
      const switched = await start('after', { edits: addRequestHandler, env });
      await ledger.publish();
      await ledger.expectComplete();
      await expectNoLag();
      expect(await oldClient.call('send', query)).toEqual({ query });

      await start('before');
      const overlap = await ledger.publish();
      await expectNoLag();
      await switched.stop();
      await ledger.publish();
      await ledger.expectComplete(overlap);
      await eventually(async () => expect(await command('forget', 'search', '--yes')).toMatchObject({ exitCode: 0 }));
      expect([...switched.warnings, ...newClient.warnings]).toEqual([]);
      await annotate(ledger.describe());
    });

    it("repeats only the overlap of a rolling deploy with startAt: 'new'", async ({ annotate }) => {
      const { ledger, start } = await startSystem('nats');
      const old = await start('before');
      await ledger.publish();
      await start('after', { edits: [[/startAt: .*/, "startAt: 'new',"]] });
      const overlap = await ledger.publish();
      await ledger.expectComplete(overlap);
      await old.stop();
      await ledger.publish();
      await ledger.expectComplete(overlap);
      await annotate(ledger.describe());
    });

    it('reads old events without the serializer, but an old handler misreads new ones', async () => {
      const { start, oldClient } = await startSystem('nats');
      const old = await start('before');
      const switched = await start('after', { edits: [[/serializer: .*/, '']] });
      await oldClient.call('emit', createTicket(1));
      await switched.call('emit', createTicket(2));
      await eventually(() => expect(switched.saved).toContainEqual(createTicket(1)));
      await eventually(() => expect(old.saved).toContainEqual(createTicket(2).data));
      expect(switched.warnings).toEqual([]);
    });
  });

  describe('from the STAN plugin', () => {
    it('takes over a backlog, shares events and rolls back without a loss or a repeat', async ({ annotate }) => {
      const { ledger, start, expectNoLag } = await startSystem('stan');
      const old = await start('before');
      await ledger.publish();
      await expectNoLag('1');
      const canary = await start('after');
      await ledger.publish();
      await ledger.expectComplete();
      await expectNoLag('2');
      await canary.stop();

      await old.call('hang');
      await ledger.publish();
      await old.stop();
      await ledger.publish();
      const switched = await start('after');
      await ledger.expectComplete();

      const restored = await start('before');
      await expectNoLag('2');
      const shared = await ledger.publish();
      await ledger.expectComplete();
      for (const member of [switched, restored]) expect(shared).toContain(getIds(member).at(-1));
      await switched.stop();
      await ledger.publish();
      await ledger.expectComplete();
      expect(switched.warnings).toEqual([]);
      await annotate(ledger.describe());
    });

    it("repeats no history in a rolling deploy of a listener with the client's defaults", async ({ annotate }) => {
      const { ledger, start, expectNoLag } = await startSystem('stan');
      const old = await start('before', {
        edits: [
          [/const options = .*/, 'const options = {};'],
          ['context.message.ack();', ''],
        ],
      });
      await expectNoLag('1');
      await ledger.publish();
      const subscription = "subscription: { durableName: false, startAt: 'new', ackMode: 'onDelivery' }";
      await start('after', {
        edits: [
          [/subscription: \{.*?\}/s, subscription],
          ['context.ack();', ''],
        ],
      });
      await ledger.publish();
      await ledger.expectComplete();
      await expectNoLag('2');
      await old.stop();
      await ledger.publish();
      await ledger.expectComplete();
      await annotate(ledger.describe());
    });
  });

  describe('from the JetStream plugin', () => {
    it('takes over a backlog in order, and rolls back without a loss or a repeat', async ({ annotate }) => {
      const { ledger, manager, start, command, expectNoLag } = await startSystem('jetstream');
      const old = await start('before');
      await ledger.publish();
      await ledger.expectComplete();
      await old.stop();
      const backlog = await ledger.publish();
      expect((await manager.consumers.info('tickets', 'search-ticket_updated')).ack_floor.stream_seq).toBe(20);
      const switched = await start('after');
      const later = await ledger.publish();
      await ledger.expectComplete();
      expect(getIds(switched)).toEqual([...backlog, ...later]);
      await eventually(async () => expect((await command('lag')).out).toMatch(/^ticket.updated +search +0 +0 /m));
      await manager.consumers.delete('tickets', 'search-ticket_updated');
      await expectNoLag();

      await switched.stop();
      await ledger.publish();
      const [{ name, ack_floor: floor }] = await manager.consumers.list('tickets').next();
      await manager.consumers.delete('tickets', name);
      await start('before', { edits: [['manualAck', `startSequence: ${floor.stream_seq + 1}, manualAck`]] });
      await ledger.publish();
      await ledger.expectComplete();
      expect(switched.warnings).toEqual([]);
      await annotate(ledger.describe());
    });

    it('runs each event twice while old and new instances overlap', async () => {
      const { ledger, start } = await startSystem('jetstream');
      await start('before');
      await ledger.publish();
      await start('after');
      await ledger.expectComplete(await ledger.publish());
    });

    it('gets the right reply to a request only if both sides use the same package', async () => {
      const { start, oldClient, newClient } = await startSystem('jetstream');
      const old = await start('before', { edits: addRequestHandler });
      expect(await oldClient.call('send', query)).toEqual({ query });
      expect(await newClient.call('send', query)).toEqual({
        query: { pattern: 'price.get', data: query, id: expect.any(String) },
      });
      await old.stop();
      await start('after', { edits: [...addRequestHandler, ['driver:', 'answerRequests: true, driver:']] });
      expect(await oldClient.call('send', query)).toBeUndefined();
      expect(await newClient.call('send', query)).toEqual({ query });
    });
  });

  describe('from a pull loop', () => {
    it('takes over a backlog in order, shares events and rolls back without a loss or a repeat', async ({
      annotate,
    }) => {
      const { ledger, manager, start, expectNoLag } = await startSystem('loop');
      const { config } = await manager.consumers.info('tickets', 'search');
      const old = await start('before');
      await ledger.publish();
      await expectNoLag();
      await old.call('hang');
      await ledger.publish();
      await old.stop();
      const backlog = await ledger.publish();
      const switched = await start('after');
      await ledger.expectComplete();
      expect(getIds(switched).filter((id) => backlog.includes(id))).toEqual(backlog);
      await expectNoLag();

      const restored = await start('before');
      const shared = await ledger.publish();
      await ledger.expectComplete();
      for (const member of [switched, restored]) expect(shared).toContain(getIds(member).at(-1));
      await switched.stop();
      await ledger.publish();
      await ledger.expectComplete();
      expect((await manager.consumers.info('tickets', 'search')).config).toEqual(config);
      expect(switched.warnings).toEqual([]);
      await annotate(ledger.describe());
    });

    it('keeps its position when the defaults are turned on', async () => {
      const { ledger, start } = await startSystem('loop');
      const switched = await start('after');
      await ledger.publish();
      await ledger.expectComplete();
      await switched.stop();
      await ledger.publish();
      const { warnings } = await start('after', {
        edits: [
          ["consumers: 'require',", ''],
          [/subscription: .*/, ''],
        ],
      });
      await ledger.expectComplete();
      expect(warnings).toEqual([]);
    });
  });

  it('lets a global pipe strip fields if main.ts does not call connectMicroservice()', async () => {
    const { start, oldClient } = await startSystem('loop');
    const { saved } = await start('after', { mainEdits: [[/app.connectMicroservice.*/, '']] });
    await oldClient.call('emit', createTicket(1));
    await eventually(() => expect(saved).toEqual([{ id: 1 }]));
  });
});
