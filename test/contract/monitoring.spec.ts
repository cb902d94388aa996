import { describe, expect, it } from 'vitest';
import { StanMonitoring } from '../../lib/stan-monitoring/index.js';
import { contract } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { stanServerMinor } from '../support/real-server.js';

contract(
  'monitoring client',
  (t) => {
    const monitoring = () => new StanMonitoring({ url: t.broker.monitoringUrl });
    const hasCounts = () => t.name !== 'real' || stanServerMinor() > 17;

    describe('server and store', () => {
      it('are returned with the cluster id, the version and the limits', async () => {
        expect(await monitoring().serverz()).toMatchObject({ cluster_id: t.broker.clusterId, state: 'STANDALONE' });
        const { limits, total_msgs } = await monitoring().storez();
        expect(limits.max_channels).toBe(0);
        expect(total_msgs).toBeGreaterThanOrEqual(0);
      });
    });

    describe('a channel with a durable queue group', () => {
      it('is listed, and returned with its messages and its subscription', async () => {
        const subject = fresh('monitored');
        const client = await t.rawClient();
        await client.publish(subject, 'one');
        const options = client.stan
          .subscriptionOptions()
          .setDurableName('d')
          .setManualAckMode(true)
          .setDeliverAllAvailable();
        client.stan.subscribe(subject, 'g', options);
        const channel = await t.eventually(async () => {
          const found = await monitoring().channelz(subject, { subscriptions: true });
          return found?.subscriptions?.[0]?.pending_count === 1 && found;
        });
        expect(channel).toMatchObject({ name: subject, msgs: 1, first_seq: 1, last_seq: 1 });
        expect(channel.subs_count).toBe(hasCounts() ? 1 : undefined);
        expect(channel.subscriptions).toMatchObject([
          { client_id: client.clientId, queue_name: 'd:g', is_durable: true, is_offline: false, last_sent: 1 },
        ]);
        expect((await monitoring().channelsz()).names).toContain(subject);
        const names: string[] = [];
        for await (const { name } of monitoring().channels()) names.push(name);
        expect(names).toContain(subject);
      });

      it('is undefined if it has never been used', async () => {
        expect(await monitoring().channelz(fresh('never'))).toBeUndefined();
      });
    });

    describe('a client', () => {
      it('is listed and returned by its id, and an unknown id returns undefined', async () => {
        const client = await t.rawClient();
        const found = await monitoring().clientz(client.clientId);
        expect([found?.id, found?.subs_count]).toEqual([client.clientId, hasCounts() ? 0 : undefined]);
        expect((await monitoring().clientsz()).clients.map(({ id }) => id)).toContain(client.clientId);
        const ids: string[] = [];
        for await (const { id } of monitoring().clients()) ids.push(id);
        expect(ids).toContain(client.clientId);
        expect(await monitoring().clientz(fresh('never'))).toBeUndefined();
      });
    });
  },
  { needs: ['stanMonitoring'] },
);
