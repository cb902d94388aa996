import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { SequenceMap } from '../../../../lib/core/util/sequence-map.js';

const all = [0, 1, 2, 3, 4, 5, 6, 7];
const sequences = fc.constantFrom(...all);
const steps = fc.array(
  fc.oneof(
    { arbitrary: fc.record({ set: sequences, value: fc.option(fc.integer(), { nil: undefined }) }), weight: 8 },
    { arbitrary: fc.record({ delete: sequences }), weight: 8 },
    { arbitrary: fc.constant({ clear: true }), weight: 1 },
  ),
  { size: 'medium' },
);

describe('SequenceMap', () => {
  it('matches a Map, including its order, after any number of inserts and deletes', async () => {
    await fc.assert(
      fc.property(steps, (taken) => {
        const map = new SequenceMap<number | undefined>();
        const model = new Map<number, number | undefined>();
        for (const step of taken) {
          if ('set' in step) {
            map.set(step.set, step.value);
            model.set(step.set, step.value);
          } else if ('delete' in step) {
            map.delete(step.delete);
            model.delete(step.delete);
          } else {
            map.clear();
            model.clear();
          }
          expectSame(map, model, all);
        }
      }),
    );
  });

  it.each([3, 5_000])('matches a Map while %i rising sequences are in flight, and a few stay for long', (window) => {
    const map = new SequenceMap<number>();
    const model = new Map<number, number>();
    const sequences = Array.from({ length: window * 4 + 100 }, (_, index) => index * 3);
    for (const [index, sequence] of sequences.entries()) {
      for (const each of [map, model]) {
        each.set(sequence, index);
        if (index % 41 !== 0) each.delete(sequence - window * 3);
      }
    }
    expectSame(map, model, sequences);
  });
});

function expectSame<Value>(map: SequenceMap<Value>, model: Map<number, Value>, sequences: number[]) {
  expect([map.entries(), map.keys(), map.values()]).toEqual([[...model], [...model.keys()], [...model.values()]]);
  expect([map.size, map.firstSequence()]).toEqual([model.size, model.keys().next().value]);
  const lookUp = (each: typeof map | typeof model) => sequences.map((key) => [each.has(key), each.get(key)]);
  expect(lookUp(map)).toEqual(lookUp(model));
}
