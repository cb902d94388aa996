// Servers and accounts as operators set them up: without JetStream, with permissions, with a prefix for inboxes.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect } from '@nats-io/transport-node';
import { durableQueue } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { contract, emitAll, listenerFor, upTo } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { getInstalledVersion } from '../../support/nest-version.js';
import { startRealServer } from '../../support/real-server.js';
import { collectingLogger, startStanApp, startStanClient } from '../../support/stan-app.js';
import { startTcpProxy } from '../../support/tcp-proxy.js';
import { eventually } from '../../support/wait.js';

/** Enough to handle and publish events on existing streams. The manual's whole list is in faults/permissions. */
const minimalPermissions = {
  publish: [
    ...['NAMES', 'INFO.>', 'MSG.GET.>', 'UPDATE.>', 'PURGE.later'].map((name) => `$JS.API.STREAM.${name}`),
    ...['CREATE', 'INFO', 'DELETE', 'MSG.NEXT', 'UNPIN', 'NAMES', 'LIST'].map((name) => `$JS.API.CONSUMER.${name}.>`),
    ...['$JS.API.INFO', '$JS.ACK.>', 'shop.>'],
  ],
  subscribe: ['_INBOX_orders.>'],
};

function configFile(text: string): string {
  const folder = mkdtempSync(join(tmpdir(), 'nestjs-stan-nats-'));
  cleanUpAfterTest(() => rmSync(folder, { recursive: true, force: true }));
  const path = join(folder, 'nats.conf');
  writeFileSync(path, text);
  return path;
}

contract(
  "connecting to an operator's server",
  (t) => {
    it('fails immediately if JetStream is disabled, without asking for a cluster id', async () => {
      const server = await startRealServer({ kind: 'jetstream', withoutJetStream: true });
      const connecting = t.client({ servers: server.url });
      await expect(connecting).rejects.toMatchObject({ code: 'STAN_CONNECT_FAILED', retryable: false });
      await expect(connecting).rejects.toThrow(
        /JetStream is not enabled there; check servers.*-js.*leave out driver: jetstream\(\)/,
      );
      await expect(connecting).rejects.not.toThrow(/clusterId/);
    });

    it('keeps reconnecting while an async authenticator rejects', async ({ skip }) => {
      const minor = Number(getInstalledVersion('@nats-io/transport-node').split('.')[1]);
      skip(minor < 5, 'async authenticators need @nats-io/transport-node 3.5');
      const server = await startRealServer({ kind: 'jetstream', args: ['--auth', 'abc'] });
      const proxy = await startTcpProxy(() => Number(new URL(server.url).port));
      let failures = 0;
      const authenticator = async () => {
        if (failures-- > 0) throw new Error('the vault is down');
        return { auth_token: 'abc' };
      };
      const client = await t.client({ servers: proxy.url, connection: { authenticator } });
      failures = 2;
      proxy.cut();
      await eventually(() => failures < 0);
      await client.emitAsync('paid', 1);
    });

    it('works with minimal permissions, and a custom inboxPrefix', async () => {
      const users = `[
        { user: operator, password: secret }
        { user: orders, password: secret, permissions: ${JSON.stringify(minimalPermissions)} }
      ]`;
      const { url } = await startRealServer({
        kind: 'jetstream',
        args: ['-c', configFile(`authorization { users: ${users} }`)],
      });
      const operator = await connect({ servers: url, user: 'operator', pass: 'secret' });
      cleanUpAfterTest(() => operator.close());
      await operator.request('$JS.API.STREAM.CREATE.SHOP', JSON.stringify({ name: 'SHOP', subjects: ['shop.>'] }));

      const connection = { user: 'orders', pass: 'secret', inboxPrefix: '_INBOX_orders' };
      const broker = { url, clusterId: 'none', driver: jetstream({ streams: 'require' }) };
      const seen: number[] = [];
      const [clientId, durableName] = [fresh('orders'), fresh('audit')];
      const start = () =>
        startStanApp({
          broker,
          server: { clientId, connection },
          controllers: [
            listenerFor('shop.orders', durableQueue('orders'), (id: number) => void seen.push(id)),
            listenerFor('shop.audit', { durableName, startAt: 'first' }, () => undefined),
          ],
        });
      const app = await start();
      const client = await startStanClient(broker, { connection });
      await emitAll(client, 'shop.orders', upTo(10));
      await eventually(() => expect(seen).toEqual(upTo(10)));
      await app.close();
      await start();
      await client.emitAsync('shop.orders', 10);
      await eventually(() => expect(seen).toEqual(upTo(11)));
      await expect(client.emitAsync('else', 1)).rejects.toMatchObject({ code: 'STAN_PUBLISH_REFUSED' });
    });

    it('publishes with permissions for only the stream names API and the subject', async () => {
      const permissions = { publish: ['$JS.API.STREAM.NAMES', 'shop.>'], subscribe: ['_INBOX.>'] };
      const users = `[{ user: operator, password: secret }
        { user: till, password: secret, permissions: ${JSON.stringify(permissions)} }]`;
      const config = configFile(`authorization { users: ${users} }`);
      const { url } = await startRealServer({ kind: 'jetstream', args: ['-c', config] });
      const operator = await connect({ servers: url, user: 'operator', pass: 'secret' });
      cleanUpAfterTest(() => operator.close());
      await operator.request('$JS.API.STREAM.CREATE.SHOP', JSON.stringify({ name: 'SHOP', subjects: ['shop.>'] }));
      const client = await t.client({ servers: url, connection: { user: 'till', pass: 'secret' } });
      for (const id of [1, 2]) expect(await client.emitAsync('shop.orders', id)).toMatchObject({ attempts: 1 });
    });

    it('logs a lost connection in JetStream terms, without mentioning a session', async () => {
      const logger = collectingLogger();
      await t.app({
        configure: (app) => app.useLogger(logger),
        controllers: [listenerFor(fresh('orders'), durableQueue('orders'), () => undefined)],
      });
      await t.broker.restart({ state: 'kept' });
      const line = await eventually(() => logger.lines.find(({ text }) => text.includes('lost')) ?? false);
      expect(line.text).toContain('connection to the server lost; the server keeps its streams and consumers');
      expect(logger.lines.map(({ text }) => text.replace('ServerStan', '')).join('\n')).not.toMatch(/STAN|session/);
    });

    it('fails publishes with the reason once it has stopped reconnecting, without mentioning a session', async () => {
      const client = await t.client({ reconnect: { giveUpAfterMs: 200 } });
      await t.broker.kill();
      try {
        await eventually(async () => {
          const error = await client.emitAsync(fresh('orders'), 1).catch((cause: unknown) => cause);
          const [, reason] = /caused by|: (the connection .*)$/.exec(String((error as Error).cause)) ?? [];
          expect(reason).toMatch(
            /^the connection of client id "[^"]+" was lost: no server for 200 ms; it will not be reopened$/,
          );
          return true;
        });
      } finally {
        await t.broker.restart({ state: 'kept' });
      }
    });
  },
  { clock: 'real', needs: ['nack'] },
);
