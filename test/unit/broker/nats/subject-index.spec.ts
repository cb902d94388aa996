// @module-tag slow
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { SubjectIndex } from '../../../../lib/broker/nats/subject-index.js';
import { isValidSubject } from '../../../../lib/broker/nats/subject.js';

interface Entry {
  readonly subject: string;
  readonly queue: string | undefined;
}

function entry(subject: string, queue?: string): Entry {
  return { subject, queue };
}

function found(index: SubjectIndex<Entry>, subject: string): string[] {
  const interests = index.match(subject);
  const all = interests.flatMap(({ plain, groups }) => [
    ...plain,
    ...[...groups.values()].flatMap((group) => [...group]),
  ]);
  return all.map((item) => item.subject).sort();
}

/** A naive reference implementation of subject matching. */
function covers(pattern: string, subject: string): boolean {
  const source = pattern
    .split('.')
    .map((token) => (token === '*' ? '[^.]+' : token === '>' ? '.+' : token))
    .join('\\.');
  return new RegExp(`^${source}$`).test(subject) && !subject.split('.').includes('');
}

describe('SubjectIndex', () => {
  it.each([
    ['a.b', ['a.b', 'a.*', 'a.>', '*.b', '*.*', '>']],
    ['a', ['>', '*']],
    ['a.b.c', ['a.>', '>', 'a.*.c']],
    ['a..b', []],
    ['.a', []],
    ['a.', []],
  ])('finds exactly the patterns that match %s', (subject, expected) => {
    const index = new SubjectIndex<Entry>();
    for (const pattern of ['a.b', 'a.*', 'a.>', '*.b', '*.*', '>', '*', 'a.*.c', 'x.>']) index.insert(entry(pattern));
    expect(found(index, subject)).toEqual([...expected].sort());
  });

  it('agrees with the reference matcher, also after half of the patterns are removed', async () => {
    const token = fc.constantFrom('a', 'b', '*', '>');
    const pattern = fc
      .array(token, { minLength: 1, maxLength: 4 })
      .map((tokens) => tokens.join('.'))
      .filter(isValidSubject);
    const subject = fc
      .array(fc.constantFrom('a', 'b', 'c'), { minLength: 1, maxLength: 4 })
      .map((tokens) => tokens.join('.'));
    await fc.assert(
      fc.property(fc.array(pattern, { maxLength: 20 }), subject, (patterns, wanted) => {
        const index = new SubjectIndex<Entry>();
        const entries = patterns.map((item, i) => entry(item, i % 3 === 0 ? 'queue' : undefined));
        for (const item of entries) index.insert(item);
        const gone = entries.filter((_, i) => i % 2 === 0);
        for (const item of gone) index.remove(item);
        const kept = entries.filter((item) => !gone.includes(item));
        expect(found(index, wanted)).toEqual(
          kept
            .map((item) => item.subject)
            .filter((item) => covers(item, wanted))
            .sort(),
        );
      }),
    );
  });

  it('reflects additions and removals since the previous lookup', () => {
    const index = new SubjectIndex<Entry>();
    const steps = ['a.b', 'a.*', '>', 'x.y'].flatMap((subject) => {
      const item = entry(subject);
      return [() => index.insert(item), () => index.remove(item)];
    });
    const seen = steps.map((step) => {
      step();
      return found(index, 'a.b').join();
    });
    expect(seen).toEqual(['a.b', '', 'a.*', '', '>', '', '', '']);
  });

  it('is empty again when everything has been removed', () => {
    const index = new SubjectIndex<Entry>();
    const entries = ['a.b', 'a.*', 'a.>', 'a.*.c'].flatMap((item) => [entry(item), entry(item, 'q')]);
    for (const item of entries) index.insert(item);
    for (const item of entries) index.remove(item);
    // Compares the contents only: the counters are not reset.
    const held = (of: object) =>
      JSON.stringify(of, (_name, value: unknown) => (typeof value === 'number' ? undefined : value));
    expect(held(index)).toBe(held(new SubjectIndex<Entry>()));
  });
});
