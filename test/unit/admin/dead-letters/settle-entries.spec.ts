// @module-tag slow
import { describe, expect, it } from 'vitest';
import { takeSteps } from '../../../../lib/admin/dead-letters/settle-entries.js';

/** Replays one event per subject, and records when each publish starts and when it is acked. */
async function replay(subjects: string[], { refused = '', tooLarge = '', stopAfter = Infinity } = {}) {
  const log: string[] = [];
  const done: number[] = [];
  const markers: unknown[] = [];
  const steps = subjects.map((subject, index) => ({
    sequence: index + 1,
    action: 'replayed' as const,
    send: { subject, data: Buffer.from(`event ${index + 1}`) },
  }));
  const error = await takeSteps(steps, {
    digests: new Map(),
    after: undefined,
    finishBeforeClose: (change) => change(),
    omitSettled: async (batch) => batch,
    queue: 'dead',
    by: 'a@b',
    publish: async (subject, data) => {
      const marker = subject === 'dead' ? JSON.parse(data.toString()) : undefined;
      const name = marker === undefined ? data.toString() : `marker ${marker.sequence}`;
      log.push(name);
      await Promise.resolve();
      if (name === refused || name === tooLarge) throw new Error('refused');
      if (marker === undefined) log.push(`ack of ${name}`);
      else markers.push(marker);
    },
    fits: ({ data }) => data.toString() !== tooLarge,
    onDone: (batch) => done.push(...batch.map(({ sequence }) => sequence)),
    shouldStop: () => done.length >= stopAfter,
  }).catch((cause: unknown) => cause);
  return { log, done, markers, error };
}

describe('takeSteps', () => {
  it('sends events of one subject without waiting, and marks each as done after its ack', async () => {
    const { log, done, markers } = await replay(['a', 'a', 'a']);
    expect(log.slice(3)).toEqual(['event 2', 'event 3', 'ack of event 2', 'ack of event 3', 'marker 2', 'marker 3']);
    expect(done).toEqual([1, 2, 3]);
    expect(markers[0]).toEqual({
      version: 1,
      kind: 'done',
      sequence: 1,
      action: 'replayed',
      to: 'a',
      by: 'a@b',
      at: expect.stringMatching(/^\d{4}-.*Z$/),
    });
  });

  it('sends only one event if the queue refuses markers', async () => {
    const { log, done } = await replay(['a', 'a', 'a'], { refused: 'marker 1' });
    expect(log).toEqual(['event 1', 'ack of event 1', 'marker 1']);
    expect(done).toEqual([]);
  });

  it('waits for the ack before it sends to another subject', async () => {
    const { log } = await replay(['a', 'b']);
    expect(log).toEqual(['event 1', 'ack of event 1', 'marker 1', 'event 2', 'ack of event 2', 'marker 2']);
  });

  it.each(['event 2', 'marker 2'])(
    'leaves the entry open and starts no further batch if %s is refused',
    async (refused) => {
      const { log, done, error } = await replay(['a', 'a', 'b'], { refused });
      expect(error).toEqual(new Error('refused'));
      expect(done).toEqual([1]);
      expect(log).not.toContain('event 3');
      expect(log.includes('marker 2')).toBe(refused === 'marker 2');
    },
  );

  it('lets no event overtake one that is too large', async () => {
    const { log, done } = await replay(['a', 'a', 'a'], { tooLarge: 'event 2' });
    expect(done).toEqual([1]);
    expect(log).not.toContain('event 3');
  });

  it('stops after a batch, with every sent event marked', async () => {
    const { log, done } = await replay(
      Array.from({ length: 600 }, () => 'a'),
      { stopAfter: 1 },
    );
    expect(done).toHaveLength(250);
    expect(log.filter((line) => line.startsWith('event'))).toHaveLength(250);
  });
});
