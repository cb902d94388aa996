import { expect, it, vi } from 'vitest';

import { discoverySubject } from '../../../../lib/core/instances/group-members.js';
import { LedgerExchange } from '../../../../lib/core/instances/ledger-exchange.js';
import { FakeClock } from '../../../support/fake-clock.js';

const owner = { subject: 'export', queueGroup: 'exports', durableName: 'exports', clientId: undefined };

it('reports a member of 0.5.0 while it replies, and then sends no more queries', async () => {
  const clock = new FakeClock();
  const listeners: ((data: Buffer) => void)[] = [];
  const publish = vi.fn((data: Buffer) => listeners.forEach((listener) => listener(data)));
  const join = (runId: string) => {
    const openDiscovery = (_subject: string, onMessage: (data: Buffer) => void) => {
      listeners.push(onMessage);
      return publish;
    };
    const driver = { openDiscovery, maxDataBytes: () => Infinity };
    const exchange = new LedgerExchange({ runId, clientId: runId, cluster: 'main' }, driver, clock);
    exchange.shareDriver().openDiscovery(discoverySubject, vi.fn());
    const describe = () => ({ received: [{ from: 1, to: 1 }] });
    exchange.join({ owner, describe, describeLast: describe, joined: vi.fn(), merge: vi.fn() }, { announce: true });
    return exchange;
  };
  listeners.push((data) => {
    const { ledgerQuery, cluster } = JSON.parse(data.toString()) as { ledgerQuery?: object; cluster: string };
    if (ledgerQuery === undefined) return;
    publish(Buffer.from(JSON.stringify({ ledgerPart: { ...ledgerQuery, runId: 'old', clientId: 'old' }, cluster })));
  });
  join('current');
  const reports = new Set<boolean>();
  join('added').watchOldMembers(owner, (hasOldMembers) => reports.add(hasOldMembers));
  await clock.advance(60_000);
  expect([...reports]).toEqual([true]);

  listeners.shift();
  publish.mockClear();
  await clock.advance(60_000);
  expect([...reports]).toEqual([true, false]);
  expect(publish).toHaveBeenCalledOnce();
});
