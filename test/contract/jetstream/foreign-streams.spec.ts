// How the CLI and the metrics show mirrors, multi-subject streams and other programs' consumers.
import { jetstreamManager } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';
import { expect, it } from 'vitest';
import { MetricsPage } from '../../../lib/cli/exporter/metrics-page.js';
import type { ChannelInfo } from '../../../lib/core/reports/channel-info.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { contract } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { runCommand } from '../../support/run-command.js';
import { eventually } from '../../support/wait.js';

contract(
  'streams and consumers of other programs',
  (t) => {
    async function operator() {
      const connection = await connect({ servers: t.broker.url });
      cleanUpAfterTest(() => connection.close());
      const { streams, consumers } = await jetstreamManager(connection);
      const read = (stream: string, name: string, filter: object) =>
        consumers.add(stream, { durable_name: name, ack_policy: 'explicit', ...filter });
      return { connection, streams, read };
    }

    async function lag(...args: string[]) {
      const { out } = await runCommand(t.broker, 'lag', '--json', ...args);
      return (JSON.parse(out) as { subject: string; service: string; behind: number }[]).map(
        ({ subject, service, behind }) => `${subject} ${service} ${behind}`,
      );
    }

    it('are listed under each subject that they read, and a mirror under its own name', async () => {
      const { connection, streams, read } = await operator();
      const [orders, invoices, shop, backup] = ['orders', 'invoices', 'SHOP', 'BACKUP'].map((name) => fresh(name));
      await streams.add({ name: shop!, subjects: [orders!, invoices!] });
      await streams.add({ name: backup!, mirror: { name: shop! } });
      await read(shop!, 'mail', { filter_subject: orders });
      await read(shop!, 'books', { filter_subjects: [orders, invoices] });
      await read(shop!, 'audit', {});
      await read(backup!, 'report', { filter_subject: orders });
      for (const id of ['1', '2']) await connection.request(orders!, id);
      const all = [
        ...[`${orders} mail 2`, `${orders} books 2`, `${invoices} books 2`],
        ...[`>@${shop} audit 2`, `${orders}@${backup} report 2`],
      ];
      const own = async () => (await lag()).filter((row) => all.some((entry) => row.startsWith(entry.split(' ')[0]!)));
      await eventually(async () => expect((await own()).sort()).toEqual([...all].sort()));
      // A query for one subject returns all consumers that read it.
      expect((await lag('--subject', orders!)).sort()).toEqual(
        [`${orders} audit 2`, `${orders} books 2`, `${orders} mail 2`].sort(),
      );
      expect(await lag('--subject', `${orders}@${backup}`)).toEqual([`${orders}@${backup} report 2`]);
    });

    it('produce no duplicate metric series', async () => {
      const { connection, streams, read } = await operator();
      const [orders, backup] = [fresh('orders'), fresh('BACKUP')];
      await streams.add({ name: orders, subjects: [orders] });
      await streams.add({ name: backup, mirror: { name: orders } });
      for (const stream of [orders, backup]) await read(stream, 'report', { filter_subject: orders });
      await connection.request(orders, '1');
      const { server } = await t.app({ controllers: [] });
      const channels: ChannelInfo[] = [];
      for await (const entry of (server.channelSource() as { channels(): AsyncIterable<ChannelInfo> }).channels())
        channels.push(entry);
      const lines = new MetricsPage().write(channels, undefined).split('\n');
      const series = lines.filter((line) => /^\w/.test(line)).map((line) => line.slice(0, line.lastIndexOf(' ')));
      expect(series.filter((entry) => entry.includes(`"${orders}`)).length).toBeGreaterThan(0);
      expect(series.filter((entry, index) => series.indexOf(entry) !== index)).toEqual([]);
    });
  },
  { clock: 'real', needs: ['nack'] },
);
