// @module-tag slow
import { describe, expect, it } from 'vitest';
import { Numbering } from '../../../../lib/migrate/endpoints/numbering.js';

describe('the sequences of copied events', () => {
  it('equal those of STAN as long as its sequence keeps increasing', () => {
    const numbering = Numbering.parse(undefined);
    expect([numbering.toStream(7), numbering.toStan(7), numbering.restarts]).toEqual([7, 7, 0]);
  });

  it('continue after the copied events if STAN restarts its sequence', () => {
    const numbering = Numbering.parse(new Numbering().restartedAt(1, 101).toString());
    expect([1, 5].map((sequence) => numbering.toStream(sequence))).toEqual([101, 105]);
    // STAN has lost the first hundred.
    expect([1, 100, 101, 105].map((sequence) => numbering.toStan(sequence))).toEqual([0, 0, 1, 5]);
  });

  it('stay the same for the remaining events if STAN has lost only the last ones', () => {
    const numbering = new Numbering().restartedAt(99, 101);
    expect([98, 99].map((sequence) => numbering.toStream(sequence))).toEqual([98, 101]);
    expect([98, 99, 100, 101].map((sequence) => numbering.toStan(sequence))).toEqual([98, 0, 0, 99]);
    expect([98, 99, 100, 101].map((sequence) => numbering.toStanPosition(sequence))).toEqual([98, 98, 98, 99]);
  });

  it('count the remaining events as lost if STAN later loses everything', () => {
    const numbering = new Numbering().restartedAt(99, 101).restartedAt(1, 151);
    expect([50, 120, 151].map((sequence) => numbering.toStan(sequence))).toEqual([0, 0, 1]);
  });
});
