// @module-tag slow
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { HistoryWriter } from './history-writer.js';
import { checkHistory } from '../../faults/nemesis/checker.js';
import { excuseServers } from '../../faults/nemesis/excuses.js';
import type { HistoryRecord } from '../../faults/nemesis/history.js';
import { consumers } from '../../faults/nemesis/history.js';
import { readIgnoredMembers, readLeaderChanges, ServerRecord } from '../../faults/nemesis/server-record.js';

// Only what the server traces prove is excused. The tests after each proof remove one piece of it.

const missing = 'every publish that resolved is handled by every subscription';
const order = 'first deliveries come in order';

/** When the traces begin. */
const begin = new Date(2026, 0, 1).getTime();

/**
 * The trace of a three-node cluster. Subscriptions 1 and 4 belong to the group, 2 is the audit of consumer-1, and 3 is
 * its watch.
 */
class TraceWriter {
  private readonly lines: string[] = [];
  private leader = 0;
  private clock = 0;

  constructor() {
    this.subscribes('consumer-1', 'durable queue subscription', 'queue=workers:workers', 1);
    this.subscribes('consumer-1', 'durable subscription', 'durable=audit', 2);
    this.subscribes('consumer-1', 'subscription', '', 3);
    this.subscribes('consumer-2', 'durable queue subscription', 'queue=workers:workers', 4);
    this.leads(7_001);
  }

  leads(node: number): this {
    return this.startsPromotion(node).finishesPromotion();
  }

  startsPromotion(node: number): this {
    this.leader = node;
    return this.info('server became leader, performing leader promotion actions');
  }

  finishesPromotion(): this {
    return this.info('finished leader promotion actions');
  }

  addsMember(subId: number): this {
    const member = `subject=orders, inbox=_INBOX.X, queue=workers:workers, subid=${String(subId)}`;
    return this.line('DBG', `[Client:consumer-1] Added member to durable queue subscription, ${member}`);
  }

  removesMember(subId: number): this {
    const member = `subject=orders, inbox=_INBOX.X, queue=workers:workers, subid=${String(subId)}`;
    return this.line('DBG', `[Client:consumer-1] Removed member from durable queue subscription, ${member}`);
  }

  stepsDown(): this {
    return this.info('server lost leadership, performing leader stepdown actions').info(
      'finished leader stepdown actions',
    );
  }

  delivers(sequence: number, subId = 1, word: 'Delivering' | 'Redelivering' = 'Delivering'): this {
    return this.trace(`${word} msg to subid=${String(subId)}, subject=orders, seq=${String(sequence)}`);
  }

  takesAck(sequence: number, subId = 1): this {
    return this.trace(`Processing ack for subid=${String(subId)}, subject=orders, seq=${String(sequence)}`);
  }

  /** Writes the trace to a file, and returns its path. */
  save(): string {
    const folder = mkdtempSync(join(tmpdir(), 'nestjs-stan-trace-'));
    cleanUpAfterTest(() => rmSync(folder, { recursive: true }));
    const path = join(folder, 'servers.log');
    writeFileSync(path, `${this.lines.join('\n')}\n`);
    return path;
  }

  private subscribes(client: string, kind: string, name: string, subId: number): void {
    const about = `subject=orders, inbox=_INBOX.X, ${name && `${name}, `}subid=${String(subId)}`;
    this.line(
      'DBG',
      `[Client:${client}] Started new ${kind}, ${about}, sending from sequence, asked_seq=1 actual_seq=1`,
    );
  }

  private trace(text: string): this {
    return this.line('TRC', `[Client:consumer-1] ${text}`);
  }

  private info(text: string): this {
    return this.line('INF', text);
  }

  /** Sets the time of the following lines. */
  at(time: number): this {
    this.clock = time;
    return this;
  }

  private line(level: string, text: string): this {
    this.clock += 1;
    const time = new Date(2026, 0, 1, 0, 0, 0, this.clock).toTimeString().slice(0, 8);
    const milliseconds = String(this.clock % 1_000).padStart(3, '0');
    this.lines.push(`${String(this.leader)} [42] 2026/01/01 ${time}.${milliseconds}000 [${level}] STREAM: ${text}`);
    return this;
  }
}

/** Stored by the servers, and handled by the audits alone: event 3, under sequence 3. */
function lostByTheGroup(): HistoryWriter {
  const writer = new HistoryWriter().published(3);
  for (const process of consumers) writer.handled(3, { process, subscription: 'audit' });
  return writer;
}

async function judge(
  { records }: { readonly records: readonly HistoryRecord[] },
  trace: TraceWriter,
): Promise<{ readonly failed: string[]; readonly excused: number }> {
  const path = trace.save();
  const { checks, excuses } = await excuseServers(checkHistory(records, []).checks, records, (sequences) =>
    ServerRecord.read(path, sequences),
  );
  const failed = checks.filter(({ violations }) => violations.length > 0).map(({ name }) => name);
  return { failed, excused: excuses.length };
}

describe('an event that a subscription never handled', () => {
  const forgotten = () => new TraceWriter().delivers(3).leads(7_002).delivers(4);

  it('is excused if one leader sent it, it was never acked, and the next leader skipped it', async () => {
    expect(await judge(lostByTheGroup(), forgotten())).toEqual({ failed: [], excused: 1 });
  });

  const sentDuringPromotion = () => new TraceWriter().startsPromotion(7_002).delivers(3, 1, 'Redelivering');

  it('is excused if a leader sent it during its promotion to a member that it then removed', async () => {
    const trace = sentDuringPromotion().removesMember(1).finishesPromotion().delivers(4, 4);
    expect(await judge(lostByTheGroup(), trace)).toEqual({ failed: [], excused: 1 });
  });

  it.each<[string, TraceWriter]>([
    ['was sent during a promotion to a member that stayed', sentDuringPromotion().removesMember(4).finishesPromotion()],
    ['was acked by the removed member', sentDuringPromotion().takesAck(3).removesMember(1).finishesPromotion()],
    [
      'was passed on from the removed member',
      sentDuringPromotion().removesMember(1).finishesPromotion().delivers(3, 4, 'Redelivering'),
    ],
    ['was sent to the removed member after the promotion', new TraceWriter().delivers(3).removesMember(1)],
    ['was never sent', new TraceWriter().delivers(2).leads(7_002).delivers(4)],
    ['was sent by the leader that served to the end', new TraceWriter().delivers(3).delivers(4)],
    ['was sent again by the last leader', forgotten().delivers(3, 1, 'Redelivering')],
    ['was acked at a server', forgotten().takesAck(3)],
    ['was acked at a server, by the leader before', new TraceWriter().delivers(3).takesAck(3).leads(7_002).delivers(4)],
    [
      'belongs to a subscription that no later leader served',
      new TraceWriter().delivers(3).leads(7_002).delivers(4, 2),
    ],
    [
      'belongs to a subscription from which later leaders only received acks',
      new TraceWriter().delivers(3).leads(7_002).takesAck(2),
    ],
    ['was sent to another subscription only', new TraceWriter().delivers(3, 2).leads(7_002).delivers(4)],
  ])('is not excused if it %s', async (_, trace) => {
    expect(await judge(lostByTheGroup(), trace)).toEqual({ failed: [missing], excused: 0 });
  });

  it('is not excused if any member sent an ack for it', async () => {
    const acked = lostByTheGroup().acked(3, { process: consumers[1] });
    expect(await judge(acked, forgotten())).toEqual({ failed: [missing], excused: 0 });
  });

  it('is not excused if only one of its copies lacks an ack', async () => {
    const twice = () => {
      const writer = new HistoryWriter().published(3, 'S1', 2);
      for (const sequence of [3, 4])
        for (const process of consumers) writer.handled(3, { process, subscription: 'audit', sequence });
      return writer;
    };
    const both = new TraceWriter().delivers(3).delivers(4).leads(7_002).delivers(5);
    expect(await judge(twice(), both)).toEqual({ failed: [], excused: 1 });
    const one = new TraceWriter().delivers(3).delivers(4).takesAck(4).leads(7_002).delivers(5);
    expect(await judge(twice(), one)).toEqual({ failed: [missing], excused: 0 });
  });

  it('is not excused if no subscription saw it, so that its sequence is unknown', async () => {
    const { failed, excused } = await judge(new HistoryWriter().published(1).handledByAll(1).published(3), forgotten());
    expect({ failed, excused }).toEqual({ failed: [missing], excused: 0 });
  });

  it('is excused for a durable or non-durable subscription only by deliveries to that subscription', async () => {
    const lostByAudit = new HistoryWriter()
      .published(3)
      .handled(3)
      .handled(3, { process: consumers[1], subscription: 'audit' });
    expect(await judge(lostByAudit, new TraceWriter().delivers(3, 2).leads(7_002).delivers(4, 2))).toEqual({
      failed: [],
      excused: 1,
    });
    expect(await judge(lostByAudit, forgotten())).toEqual({ failed: [missing], excused: 0 });
    const leftOut = new HistoryWriter();
    for (const id of [2, 4]) leftOut.published(id).handledByAll(id).handled(id, { subscription: 'watch' });
    leftOut.rest(1_000).add({ type: 'drained' });
    expect(await judge(leftOut, new TraceWriter().delivers(3, 3).leads(7_002).delivers(4, 3))).toEqual({
      failed: [],
      excused: 1,
    });
    expect(await judge(leftOut, forgotten())).toMatchObject({ excused: 0 });
  });
});

describe('first deliveries out of order', () => {
  const goneBack = () => new HistoryWriter(begin + 1_000).published(3).published(4).handled(4).handled(3);
  const outOfOrder = async (trace: TraceWriter) => {
    const { failed, excused } = await judge(goneBack(), trace);
    return { isFailure: failed.includes(order), excused };
  };

  it('are excused if a new leader resent an event that the old leader had sent in order', async () => {
    const trace = new TraceWriter().delivers(3).delivers(4).leads(7_002).delivers(3);
    expect(await outOfOrder(trace)).toEqual({ isFailure: false, excused: 1 });
  });

  it.each<[string, TraceWriter]>([
    ['one leader sent both', new TraceWriter().delivers(4).delivers(3)],
    [
      'the later leader redelivered',
      new TraceWriter().delivers(3).delivers(4).leads(7_002).delivers(3, 1, 'Redelivering'),
    ],
    ['the later leader sent the other one', new TraceWriter().delivers(3).leads(7_002).delivers(4)],
    [
      'the later leader sent it to another subscription',
      new TraceWriter().delivers(3).delivers(4).leads(7_002).delivers(3, 2),
    ],
    [
      'the later leader sent it to another member',
      new TraceWriter().delivers(3).delivers(4).leads(7_002).delivers(3, 4),
    ],
    [
      'the later leader sent it after it had arrived',
      new TraceWriter().delivers(3).delivers(4).leads(7_002).at(30_000).delivers(3),
    ],
  ])('are not excused if %s', async (_, trace) => {
    expect(await outOfOrder(trace)).toEqual({ isFailure: true, excused: 0 });
  });
});

describe('the excuses for a cluster', () => {
  it('never cover violations that the servers cannot have caused', async () => {
    const { records } = new HistoryWriter().published(3).handledByAll(3).handled(3, { sequence: 3 });
    const checks = [{ name: 'ours', violations: ['consumer-1: event 3 ran again at 5 after a run that was done'] }];
    const reads: ReadonlySet<number>[] = [];
    const found = await excuseServers(checks, records, (sequences) => {
      reads.push(sequences);
      return ServerRecord.read(new TraceWriter().save(), sequences);
    });
    expect(found).toEqual({ checks, excuses: [] });
    expect(reads).toEqual([]);
  });

  it('count a leader change from the old leader stepping down until the new one serves', async () => {
    const path = new TraceWriter().stepsDown().leads(7_002).save();
    const at = (offset: number) => begin + offset;
    expect(await readLeaderChanges(path)).toEqual([
      { at: at(5), until: at(6) },
      { at: at(7), until: at(10) },
    ]);
  });

  it('treat acks as ignored only for a member that joined during a promotion, until it leaves or the leader changes', async () => {
    const trace = new TraceWriter().at(100).startsPromotion(7_002).addsMember(5).addsMember(6).finishesPromotion();
    const path = trace.addsMember(7).removesMember(5).leads(7_003).save();
    expect(await readIgnoredMembers(path)).toEqual([
      { client: 'consumer-1', at: begin + 102, until: begin + 106 },
      { client: 'consumer-1', at: begin + 103, until: begin + 107 },
    ]);
  });
});
