// @module-tag slow
import { describe, expect, it } from 'vitest';
import { HistoryWriter } from './history-writer.js';
import { checkHistory } from '../../faults/nemesis/checker.js';
import type { HandlerRecord } from '../../faults/nemesis/history.js';
import { consumers } from '../../faults/nemesis/history.js';

// A valid history, and one broken history per check. This proves that the checker can fail.

const history = () => new HistoryWriter().published(1).handledByAll(1).published(2).handledByAll(2);

describe('the nemesis checker', () => {
  it('passes a valid history, and counts its events', () => {
    expect(history().failures()).toEqual([]);
    const { counts } = checkHistory(history().handled(2, { process: consumers[1] }).records, []);
    expect(counts.publishes).toMatchObject({ tried: 2, resolved: 2, rejected: 0 });
    expect(counts.deliveries).toMatchObject({ handled: 7, events: 2, duplicates: 1, excused: 0 });
  });

  it('fails a history in which no event was both published and handled', () => {
    const name = 'at least one publish resolves and is handled';
    expect(new HistoryWriter().failures()).toEqual([name]);
    expect(new HistoryWriter().published(1).restartedWithoutState().failures()).toEqual([name]);
    expect(new HistoryWriter().add({ type: 'publish', id: 1 }).handledByAll(1).failures()).toEqual([name]);
  });

  it.each(['group', 'audit'] as const)('detects an acknowledged event that was not handled (%s)', (missing) => {
    const broken = history().published(3);
    if (missing === 'audit') broken.handled(3).handled(3, { subscription: 'audit' });
    else for (const process of consumers) broken.handled(3, { process, subscription: 'audit' });
    expect(broken.failures()).toEqual(['every publish that resolved is handled by every subscription']);
  });

  it('detects a handler that started but never finished', () => {
    const broken = history().published(3).handledByAll(3);
    broken.records.splice(
      broken.records.findLastIndex(({ type }) => type === 'done'),
      1,
    );
    expect(broken.failures()).toEqual(['every publish that resolved is handled by every subscription']);
  });

  it("excuses events lost with the server's state, unless the server had confirmed their delivery", () => {
    expect(history().published(3).restartedWithoutState().failures()).toEqual([]);
    const confirmed = history().published(3).add({ type: 'drained' }).restartedWithoutState();
    expect(confirmed.failures()).toEqual(['every publish that resolved is handled by every subscription']);
    const after = history().restartedWithoutState().published(3, 'S2');
    expect(after.failures()).toEqual(['every publish that resolved is handled by every subscription']);
  });

  it('excuses nothing after a restart with state', () => {
    const broken = history()
      .published(3)
      .add({ type: 'serverGone' })
      .add({ type: 'server', server: 'S2', state: 'kept' });
    expect(broken.failures()).toEqual(['every publish that resolved is handled by every subscription']);
  });

  it('detects an event that a non-durable subscription skipped, once the server has confirmed all deliveries', () => {
    const name = 'a subscription without a durable skips nothing while its process lives';
    const watched = (writer: HistoryWriter, ...sequences: number[]) => {
      for (const sequence of sequences) writer.handled(1, { subscription: 'watch', sequence });
      return writer.rest(1_000);
    };
    const confirmed = (writer: HistoryWriter) => writer.add({ type: 'drained' }).failures();
    expect(confirmed(watched(history(), 4, 5, 6))).not.toContain(name);
    expect(confirmed(watched(history(), 4, 6))).toContain(name);
    expect(watched(history(), 4, 6).failures()).not.toContain(name);
    const killed = watched(history(), 4, 6).add({
      type: 'exit',
      process: consumers[0],
      incarnation: 1,
      how: 'SIGKILL',
    });
    expect(confirmed(killed)).not.toContain(name);
    const restarted = watched(history(), 2).restartedWithoutState().rest(10);
    expect(confirmed(watched(restarted, 2))).toContain(name);
  });

  it('detects a rejected event that was delivered', () => {
    const rejected = (mayBeStored: boolean) =>
      history()
        .add({ type: 'publish', id: 3 })
        .add({ type: 'rejected', id: 3, code: 'STAN_PUBLISH_TIMEOUT', mayBeStored })
        .handledByAll(3);
    expect(rejected(true).failures()).toEqual([]);
    expect(rejected(false).failures()).toEqual(['no publish that was rejected as not stored is handled']);
  });

  it('detects an event that was never published', () => {
    expect(history().handledByAll(3).failures()).toEqual(['nothing is handled that was not published']);
  });

  it('detects an event that was sent once and stored twice', () => {
    const twice = (attempts: number) =>
      history().published(3, 'S1', attempts).handledByAll(3).handledByAll(3, { sequence: 4 });
    expect(twice(2).failures()).toEqual([]);
    expect(twice(1).failures()).toEqual(['an event that was sent once is stored once']);
  });

  it('detects first deliveries out of order, but allows it for redeliveries and across reconnects', () => {
    const backwards = (how: Partial<HandlerRecord>) =>
      history().published(3).published(4).handledByAll(4).handledByAll(3, how);
    expect(backwards({ redelivered: true }).failures()).toEqual([]);
    expect(backwards({ link: 1 }).failures()).toEqual([]);
    expect(backwards({}).failures()).toEqual(['first deliveries come in order']);
  });

  describe('when a failed event arrives as a first delivery again', () => {
    const name = 'first deliveries come in order';
    const watch = { subscription: 'watch' } as const;
    const ran = (end: 'done' | 'failed' = 'failed') => history().handled(1, watch, end).handled(2, watch);

    it('allows one rerun for each server fault', () => {
      expect(ran().faulted().handled(1, watch).failures()).toEqual([]);
      const failedAgain = () => ran().faulted().handled(1, watch, 'failed');
      expect(failedAgain().faulted().handled(1, watch).failures()).toEqual([]);
      expect(failedAgain().handled(1, watch).failures()).toEqual([name]);
    });

    it.each([
      ['there was no fault', ran()],
      ['the fault hit a consumer', ran().faulted('cut', consumers[0])],
      ['a single server was only frozen', ran().faulted('server SIGSTOP')],
      ['the event failed long before the fault', ran().rest(16_000).faulted()],
      ['the event failed after the fault', history().faulted().rest(1_000).handled(1, watch, 'failed')],
      ['the fault ended long ago', ran().faulted().rest(8_000)],
      ['the earlier run succeeded', ran('done').faulted()],
      ['only another event failed', history().handled(2, watch, 'failed').faulted()],
    ])('reports the order if %s', (_case, writer) => {
      expect(writer.handled(1, watch).failures()).toContain(name);
    });

    it('reports the order if the fault follows the rerun', () => {
      expect(ran().handled(1, watch).faulted().failures()).toEqual([name]);
    });
  });

  it('detects a process that handles an event again, or twice concurrently', () => {
    const name = 'no process handles an event twice, in sequence or concurrently';
    const sequence = { sequence: 3, storedAt: 9_000, redelivered: true };
    const base = () => history().published(3).handledByAll(3, sequence);
    expect(base().handled(3, sequence).failures()).toEqual([name]);
    const atATime = history().published(3).handled(3, sequence, 'none').handledByAll(3, sequence);
    expect(atATime.failures()).toEqual([name]);
    const afterFailure = history().published(3).handled(3, sequence, 'failed').handledByAll(3, sequence);
    expect(afterFailure.failures()).toEqual([]);
  });

  it('tells two stored copies with one sequence apart, if the event was sent twice', () => {
    const again = (attempts: number, storedAt: number) =>
      history()
        .published(3, 'S1', attempts)
        .handledByAll(3, { storedAt: 9_000 })
        .handled(3, { storedAt, link: 1 })
        .failures();
    const name = 'no process handles an event twice, in sequence or concurrently';
    expect(again(2, 8_000)).toEqual([]);
    expect(again(2, 9_000)).toEqual([name]);
    expect(again(1, 8_000)).toEqual([name]);
  });

  it('allows a resumed JetStream leader to repeat only first deliveries of older events, and only briefly', () => {
    const repeat = ({ afterMs = 0, resendsAfterFreeze = true, end = 'done', ...how }) => {
      const { records } = history()
        .handled(2, { subscription: 'watch' }, end)
        .frozeLeader(0)
        .rest(afterMs)
        .handled(2, { subscription: 'watch', storedAt: 2_000, ...how });
      return checkHistory(records, [], { resendsAfterFreeze }).checks.flatMap(({ violations }) => violations);
    };
    expect(repeat({})).toEqual([]);
    expect(repeat({ resendsAfterFreeze: false })).toHaveLength(2);
    expect(repeat({ afterMs: 7_000 })).toHaveLength(2);
    expect(repeat({ afterMs: 2_000, storedAt: 4_000 })).toHaveLength(2);
    expect(repeat({ redelivered: true })).toEqual([expect.stringContaining('after a run that was done')]);
    expect(repeat({ end: 'none' })).toEqual([expect.stringContaining('after a run that had not ended')]);
  });

  describe('after a frozen JetStream leader has resumed', () => {
    const old = { storedAt: 2_000 };
    const repeated = [expect.stringContaining('came first after'), expect.stringContaining('ran again')];
    const check = ({ records }: HistoryWriter) =>
      checkHistory(records, [], { resendsAfterFreeze: true }).checks.flatMap(({ violations }) => violations);

    it('allows a repeat only if the event first ran around the freeze', () => {
      expect(check(history().frozeLeader(8_000).handled(2, old))).toEqual([]);
      expect(check(history().rest(3_000).frozeLeader(8_000).handled(2, old))).toEqual(repeated);
      expect(check(history().rest(3_600_000).frozeLeader(8_000).handled(2, old))).toEqual(repeated);
    });

    it('allows one repeat of an event for each resume', () => {
      expect(check(history().frozeLeader(500).handled(2, old).handled(2, old))).toEqual(repeated);
      expect(check(history().frozeLeader(500).handled(2, old).frozeLeader(500).handled(2, old))).toEqual([]);
    });

    it('allows a repeat of an event that was stored before the leader stepped down', () => {
      const repeat = (afterMs: number) => {
        const resumed = history().frozeLeader(500);
        const stored = { storedAt: resumed.records.at(-1)!.at + afterMs };
        return check(resumed.rest(afterMs).published(3).handledByAll(3, stored).handled(3, stored));
      };
      expect(repeat(30)).toEqual([]);
      expect(repeat(1_000)).toEqual(repeated);
    });

    it('allows an event of the backlog to run late, and once more', () => {
      const late = history().published(3).published(4).rest(60_000).handledByAll(4).frozeLeader(500);
      expect(check(late.handledByAll(3, old).handled(3, old))).toEqual([]);
      expect(check(late.handled(3, old))).toEqual(repeated);
    });
  });

  it('detects a redelivery to another process that no fault explains', () => {
    const name = 'every redelivery of a handled event is explained by a fault';
    const again = { process: consumers[1], sequence: 2, redelivered: true };
    const fault = (target: 'server' | (typeof consumers)[number], kind = 'cut') =>
      history()
        .add({ type: 'fault', kind, targets: [target], until: 4_000 }, 3_000)
        .handled(2, again)
        .failures();
    expect(history().rest(10_000).handled(2, again).failures()).toEqual([name]);
    expect(fault(consumers[0])).toEqual([]);
    expect(fault('server')).toEqual([]);
    expect(fault(consumers[1])).toEqual([name]);
    expect(fault(consumers[0], 'SIGTERM')).toEqual([name]);
    const heldUp = history()
      .rest(60_000)
      .add({ type: 'fault', kind: 'SIGSTOP', targets: [consumers[1]], until: 62_000 }, 61_000)
      .handled(2, again);
    expect(heldUp.failures()).toEqual([]);
  });

  it('detects an unexpected process exit, and a run that did not complete', () => {
    const exit = (how: string) =>
      history().add({ type: 'exit', process: consumers[0], incarnation: 1, how }).failures();
    expect(exit('code 0')).toEqual([]);
    expect(exit('SIGKILL')).toEqual([]);
    expect(exit('code 1')).toEqual(['no process exits unexpectedly']);
    expect(history().failures(['gave up'])).toEqual([
      'the run completes: all events handled, all clients closed and unregistered',
    ]);
  });
});
