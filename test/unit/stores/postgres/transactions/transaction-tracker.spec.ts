import { describe, expect, it } from 'vitest';
import { TransactionTracker } from '../../../../../lib/stores/postgres/transactions/transaction-tracker.js';

const failure = new Error('the handler fails');
const unlock = 'SELECT pg_advisory_unlock(1)';

/** How each state is reached. */
const states = {
  opening: () => undefined,
  working: (tracker) => tracker.start(),
  autocommitting: (tracker) => (tracker.start(), tracker.send(['COMMIT'])),
  rolledBack: (tracker) => (tracker.start(), tracker.send(['ROLLBACK'])),
  finished: (tracker) => (tracker.start(), tracker.finish()),
  committed: (tracker) => (states.finished(tracker), tracker.send(['COMMIT'])),
  failed: async (tracker) => (await states.rolledBack(tracker), tracker.finish()),
  revoked: (tracker) => (tracker.start(), tracker.revoke(failure)),
  abandoned: (tracker) => {
    tracker.start();
    tracker.abandon(failure);
  },
  released: (tracker) => {
    tracker.start();
    tracker.release();
  },
} satisfies Record<string, (tracker: TransactionTracker) => unknown>;

describe('TransactionTracker', () => {
  it.each<[keyof typeof states, string, 'resolves' | 'rejects', string[], isCommitted: boolean]>([
    ['opening', 'BEGIN', 'resolves', ['BEGIN'], false],
    ['working', 'INSERT', 'resolves', ['INSERT'], false],
    ['working', 'ROLLBACK TO SAVEPOINT a', 'resolves', ['ROLLBACK TO SAVEPOINT a'], false],
    ['working', 'COMMIT', 'resolves', ['COMMIT'], true],
    ['working', 'abort;', 'resolves', ['ROLLBACK'], false],
    ['working', 'ROLLBACK; INSERT', 'rejects', ['ROLLBACK', 'end()'], false],
    ['working', `ROLLBACK; ${unlock}`, 'resolves', ['ROLLBACK', unlock], false],
    ['autocommitting', 'INSERT', 'resolves', ['INSERT'], true],
    ['autocommitting', 'ROLLBACK', 'resolves', ['ROLLBACK'], true],
    ['rolledBack', 'INSERT', 'rejects', ['end()'], false],
    ['rolledBack', 'COMMIT', 'rejects', ['end()'], false],
    ['rolledBack', 'ROLLBACK', 'resolves', [], false],
    ['rolledBack', unlock, 'resolves', [unlock], false],
    ['rolledBack', `${unlock}; INSERT`, 'rejects', ['end()'], false],
    ['finished', 'INSERT', 'resolves', ['INSERT'], false],
    ['finished', 'COMMIT', 'resolves', ['COMMIT'], true],
    ['finished', 'ROLLBACK', 'resolves', ['ROLLBACK'], false],
    ['committed', 'INSERT', 'rejects', [], true],
    ['committed', 'ROLLBACK', 'rejects', [], true],
    ['failed', 'INSERT', 'rejects', [], false],
    ['failed', 'COMMIT', 'rejects', [], false],
    ['revoked', 'INSERT', 'rejects', [], false],
    ['revoked', 'COMMIT', 'rejects', [], false],
    ['revoked', 'ROLLBACK', 'resolves', [], false],
    ['revoked', unlock, 'resolves', [unlock], false],
    ['abandoned', 'INSERT', 'rejects', [], false],
    ['abandoned', 'COMMIT', 'rejects', [], false],
    ['released', 'INSERT', 'rejects', [], false],
    ['released', 'ROLLBACK', 'resolves', [], false],
    ['released', unlock, 'rejects', [], false],
  ])('when %s, "%s" %s, and the client gets %j', async (state, text, outcome, expected, isCommitted) => {
    const { tracker, calls } = createTracker();
    await states[state](tracker);
    calls.length = 0;
    const settled = await Promise.resolve(tracker.send([text])).then(
      () => 'resolves',
      () => 'rejects',
    );
    await tracker.failure?.rollback;
    expect([settled, calls, tracker.isCommitted]).toEqual([outcome, expected, isCommitted]);
  });

  it.each([
    ['succeeds', () => Promise.resolve({ command: 'COMMIT' }), true, ['COMMIT', 'INSERT']],
    ['fails', () => Promise.reject(failure), false, ['COMMIT', 'ROLLBACK', 'end()']],
    ['becomes a rollback', () => Promise.resolve({ command: 'ROLLBACK' }), false, ['COMMIT', 'ROLLBACK', 'end()']],
  ])("holds back a statement until the work's COMMIT %s", async (_name, reply, isCommitted, expected) => {
    const { tracker, calls } = createTracker({ COMMIT: reply });
    tracker.start();
    const sent = [tracker.send(['COMMIT']), tracker.send(['INSERT'])];
    expect(calls).toEqual(['COMMIT']);
    await Promise.allSettled(sent);
    await tracker.failure?.rollback;
    expect([tracker.isCommitted, calls]).toEqual([isCommitted, expected]);
  });

  it('remembers a COMMIT during which the work has failed, and refuses the statement behind it', async () => {
    const { tracker, calls } = createTracker();
    tracker.start();
    await Promise.allSettled([tracker.send(['COMMIT']), tracker.send(['INSERT']), tracker.revoke(failure)]);
    expect([tracker.isCommittedByWork, tracker.failure?.error, calls]).toEqual([true, failure, ['COMMIT', 'ROLLBACK']]);
  });

  it("rejects a statement after the work's rollback with the failed statement's error as its cause", async () => {
    const { tracker } = createTracker({ UPDATE: () => Promise.reject(failure) });
    tracker.start();
    await expect(tracker.send(['UPDATE'])).rejects.toBe(failure);
    await tracker.send(['ROLLBACK']);
    await expect(tracker.send(['INSERT'])).rejects.toMatchObject({ code: '25P02', cause: failure });
  });

  it('does not close a connection that is back in its pool', () => {
    const { tracker, calls } = createTracker();
    states.released(tracker);
    tracker.abandon(failure);
    expect(calls).toEqual([]);
  });
});

function createTracker(replies: Record<string, () => Promise<unknown>> = {}) {
  const calls: string[] = [];
  const query = ([text]: unknown[]) => {
    calls.push(String(text));
    return replies[String(text)]?.() ?? Promise.resolve({ command: text });
  };
  const tracker = new TransactionTracker();
  tracker.attach({ client: { end: async () => void calls.push('end()') }, pool: undefined, query });
  return { tracker, calls };
}
