import { expect, it, vi } from 'vitest';
import { discoverySubject } from '../../../../lib/core/instances/group-members.js';
import { queryInstances } from '../../../../lib/core/instances/instance-query.js';
import { LedgerExchange } from '../../../../lib/core/instances/ledger-exchange.js';
import { encodeProblem } from '../../../../lib/core/instances/reported-problem.js';
import { getSoleReader, withSoleReader } from '../../../../lib/drivers/jetstream/reading/service-consumer.js';
import { FakeClock } from '../../../support/fake-clock.js';

// What 1.0.5 expects during a rolling deploy, although this release would work without it.

function createDiscovery() {
  const sent: Record<string, object>[] = [];
  const listeners: ((data: Buffer) => void)[] = [];
  const openDiscovery = (_subject: string, onMessage: (data: Buffer) => void) => {
    listeners.push(onMessage);
    return (data: Buffer) => void sent.push(JSON.parse(data.toString()));
  };
  const receive = (message: object) => listeners.forEach((listener) => listener(Buffer.from(JSON.stringify(message))));
  return { driver: { openDiscovery, maxDataBytes: () => Infinity }, sent, receive };
}

it('a ledger query without ranges gets no reply, since 1.0.5 would stop relying on claims', () => {
  const { driver, sent, receive } = createDiscovery();
  const exchange = new LedgerExchange({ runId: 'new', clientId: 'new', cluster: 'main' }, driver, new FakeClock());
  exchange.shareDriver().openDiscovery(discoverySubject, vi.fn());
  const describe = () => ({ received: [{ from: 1, to: 1 }] });
  const owner = { subject: 'export', queueGroup: 'exports', durableName: 'exports', clientId: undefined };
  exchange.join({ owner, describe, describeLast: describe, joined: vi.fn(), merge: vi.fn() }, { announce: true });
  const query = { ...sent.pop()!['ledgerJoin'], id: 'old', runId: 'old', clientId: 'old', from: 1, to: 1 };
  receive({ ledgerQuery: query, cluster: 'main' });
  expect(sent).toEqual([]);
  receive({ ledgerQuery: { ...query, ranges: [1, 1] }, cluster: 'main' });
  expect(sent).toMatchObject([{ ledgerPart: { id: 'old' } }]);
});

it('a query has the fields with which 1.0.5 reports all failing events', async () => {
  const { driver, sent } = createDiscovery();
  await queryInstances(driver, 'main');
  expect(sent).toMatchObject([{ stalls: true, all: true }]);
});

it('a reported problem has its kind where 1.0.5 reads it', () => {
  expect(encodeProblem({ kind: 'store', cause: 'down' })).toMatchObject({ problemKind: 'store' });
});

it('the record of a sole reader counts only with the ack-wait entry that 1.0.5 writes', () => {
  const config = withSoleReader({ ack_wait: 5 }, 'orders-0');
  expect([getSoleReader(config), config.metadata['nestjs-stan.ack-wait']]).toEqual(['orders-0', '5.0']);
  expect(getSoleReader({ metadata: { ...config.metadata, 'nestjs-stan.ack-wait': '5' } })).toBeUndefined();
});
