import { expect, it, vi } from 'vitest';

import { discoverySubject } from '../../../../lib/core/instances/group-members.js';
import { LedgerExchange } from '../../../../lib/core/instances/ledger-exchange.js';
import { watchOldMembers } from '../../../../lib/core/instances/old-members.js';
import { FakeClock } from '../../../support/fake-clock.js';

const owner = { subject: 'export', queueGroup: 'exports', durableName: 'exports', clientId: undefined };

/** Two current members, and one of 0.5.0 that replies while `isOldRunning` is set. */
function startGroup(ackWaitMs = 30_000) {
  const clock = new FakeClock();
  const group = { clock, hasBacklog: true, isOldRunning: false, queryCount: 0, reports: [] as boolean[] };
  const listeners: ((data: Buffer) => void)[] = [];
  const publish = (data: Buffer) => listeners.forEach((listener) => listener(data));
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
    group.queryCount += 1;
    const ledgerPart = { ...ledgerQuery, runId: 'old', clientId: 'old' };
    if (group.isOldRunning) publish(Buffer.from(JSON.stringify({ ledgerPart, cluster })));
  });
  join('current');
  const exchange = join('added');
  watchOldMembers({
    clock,
    ackWaitMs,
    hasBacklog: () => group.hasBacklog,
    ask: (onReply) => exchange.askOldMembers(owner, onReply),
    onChange: (hasOldMembers) => group.reports.push(hasOldMembers),
  });
  return group;
}

it.each([
  [30_000, 5_000],
  [2_000, 500],
])('with an ack wait of %i ms, finds a member of 0.5.0 within %i ms of its start', async (ackWaitMs, withinMs) => {
  const group = startGroup(ackWaitMs);
  await group.clock.advance(60_000);
  expect(group.reports).not.toContain(true);
  group.isOldRunning = true;
  await group.clock.advance(withinMs);
  expect(group.reports.at(-1)).toBe(true);
});

it('keeps reporting a member of 0.5.0 if one reply is lost', async () => {
  const group = startGroup();
  for (const isOldRunning of [true, false, true, false, true]) {
    group.isOldRunning = isOldRunning;
    await group.clock.advance(5_000);
  }
  expect(group.reports).toEqual([true, true, true]);
});

it('sends nothing without a backlog, and notices early in the next one that the old member has left', async () => {
  const group = startGroup();
  group.isOldRunning = true;
  await group.clock.advance(5_000);
  Object.assign(group, { hasBacklog: false, isOldRunning: false, queryCount: 0 });
  await group.clock.advance(600_000);
  expect(group.queryCount).toBe(0);
  group.hasBacklog = true;
  await group.clock.advance(15_000);
  expect(group.reports).toEqual([true, false]);
});
