import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { connect } from '@nats-io/transport-node';
import { NestFactory } from '@nestjs/core';
import { startService } from 'nestjs-stan';
import { describe, expect, it, vi } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { upTo } from '../../support/contract.js';
import { connectRawClient } from '../../support/raw-client.js';
import { findRealServer, startRealServer } from '../../support/real-server.js';
import type { ServerKind } from '../../support/real-server.js';
import { eventually } from '../../support/wait.js';
import { root, writePageFiles } from './page-files.js';

const page = await readFile(join(root, 'docs/reference/switching.md'), 'utf8');
const folder = await writePageFiles('switching', page);
const folderWithoutStartAt = await writePageFiles('switching-first', page.replace('startAt: { sequence: 21 }', ''));
const listenersPage = await readFile(join(root, 'docs/stan/listeners-and-publishers.md'), 'utf8');
const listenersFolder = await writePageFiles('listeners', listenersPage);

async function startServer(kind: ServerKind) {
  const server = await startRealServer({ kind });
  cleanUpAfterTest(() => server.stop());
  vi.stubEnv('NATS_URL', server.url);
  vi.stubEnv('NATS_CLUSTER_ID', server.clusterId);
  cleanUpAfterTest(() => void vi.unstubAllEnvs());
  return server;
}

async function startNewService(AppModule) {
  const warnings: string[] = [];
  const logger = { log: () => undefined, error: () => undefined, warn: (text: string) => void warnings.push(text) };
  const app = await NestFactory.create(AppModule, { logger, abortOnError: false });
  cleanUpAfterTest(() => app.close());
  await startService(app, { enableShutdownHooks: false });
  return { app, warnings };
}

/** Resolves once the page's service has handled event 21. */
async function runNewService(file: string) {
  const saved: number[] = [];
  vi.stubGlobal('save', ({ id }) => saved.push(id));
  cleanUpAfterTest(() => void vi.unstubAllGlobals());
  const { AppModule } = await import(file);
  const { warnings } = await startNewService(AppModule);
  await eventually(() => saved.includes(21));
  return { saved, warnings };
}

/** A push consumer as the JetStream plugin creates it, which has acked 20 of 21 events. */
async function runOldJetStreamService() {
  const old = await connect({ servers: (await startServer('jetstream')).url });
  cleanUpAfterTest(() => old.close());
  const request = (subject: string, body: object) => old.request(subject, JSON.stringify(body), { timeout: 10_000 });
  const name = 'search-ticket_updated';
  await request('$JS.API.STREAM.CREATE.tickets', { name: 'tickets', subjects: ['ticket.*'] });
  const subscription = old.subscribe('search-messages', { callback: (_, message) => void message.respond('+ACK') });
  const config = { durable_name: name, filter_subject: 'ticket.updated', deliver_subject: 'search-messages' };
  await request(`$JS.API.CONSUMER.CREATE.tickets.${name}`, {
    stream_name: 'tickets',
    config: { ...config, ack_policy: 'explicit' },
  });
  for (const id of upTo(20)) await request('ticket.updated', { id });
  await eventually(async () => {
    const info = await request(`$JS.API.CONSUMER.INFO.tickets.${name}`, {});
    expect(info.json()).toMatchObject({ ack_floor: { stream_seq: 20 } });
  });
  await subscription.drain();
  await request('ticket.updated', { id: 21 });
}

const hasServers = findRealServer('stan') !== undefined && findRealServer('jetstream') !== undefined;

describe.skipIf(!hasServers)('docs/stan/listeners-and-publishers.md (needs npm run server:install)', () => {
  it('handles only the event that waited for the old listener, and publishes plain JSON', async () => {
    const server = await startServer('stan');
    const [old, shop] = [await connectRawClient(server), await connectRawClient(server)];
    const options = old.stan.subscriptionOptions().setDurableName('orders-service').setDeliverAllAvailable();
    const handled = [];
    old.stan.subscribe('ticket:created', 'orders-service', options.setManualAckMode(true)).on('message', (message) => {
      message.ack();
      handled.push(message);
    });
    for (const id of upTo(20)) await shop.publish('ticket:created', JSON.stringify({ id, title: 'old' }));
    await eventually(() => handled.length === 20);
    await old.close();
    await shop.publish('ticket:created', JSON.stringify({ id: 21, title: 'new' }));

    const { AppModule, Orders, TicketsListener } = await import(join(listenersFolder, 'app.module.ts'));
    const { app } = await startNewService(AppModule);
    await eventually(() => app.get(TicketsListener).titles.includes('new'));
    expect(app.get(TicketsListener).titles).toEqual(['new']);

    await app.get(Orders).create({ id: '1', version: 0 });
    const [created] = await shop.readAll('order:created', 1);
    expect(JSON.parse(created.getData())).toEqual({ id: '1', version: 0 });
  });
});

describe.skipIf(!hasServers)('docs/reference/switching.md (needs npm run server:install)', () => {
  it("on JetStream, handles only the event above the old consumer's ack floor", async () => {
    await runOldJetStreamService();
    expect(await runNewService(join(folder, 'jetstream.after.ts'))).toEqual({ saved: [21], warnings: [] });
  });

  it('on JetStream, fails the start with the old consumer and its position if startAt is missing', async () => {
    await runOldJetStreamService();
    await expect(runNewService(join(folderWithoutStartAt, 'jetstream.after.ts'))).rejects.toThrow(
      /"search-ticket_updated" of the stream "tickets".*startAt: \{ sequence: 21 \}/,
    );
  });
});
