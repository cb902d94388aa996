import { describe, expect, it } from 'vitest';

import { decodeProblem, encodeProblem } from '../../../../lib/core/instances/reported-problem.js';

const where = { service: 'mail', subject: 'paid' };
const stall = { ...where, kind: 'stall', sequence: 7, cause: 'it fails: a; b', remedy: 'skip it', command: 'cmd' };

describe('a reported problem', () => {
  it('reaches a command of this release as the same record', () => {
    expect(decodeProblem(JSON.parse(JSON.stringify(encodeProblem(stall))))).toEqual(stall);
  });

  it.each([
    [stall, { kind: 'stall', text: 'it fails: a; b; skip it with cmd', sequence: 7, ...where }],
    [
      { kind: 'stall', cause: 'a batch hangs' },
      { kind: undefined, text: 'a batch hangs' },
    ],
    [
      { kind: 'missing-version', cause: 'no version' },
      { kind: 'gap', text: 'no version' },
    ],
    [
      { kind: 'store', cause: 'down' },
      { kind: undefined, text: 'down' },
    ],
  ])('has the text and kind that a command of 0.3.0 expects: %o', (problem, expected) => {
    expect(encodeProblem(problem)).toMatchObject(expected);
  });

  it('from an instance of 0.3.0 keeps its whole sentence as the cause', () => {
    expect(decodeProblem({ text: 'a; b', kind: 'gap', ...where })).toEqual({
      kind: 'missing-version',
      cause: 'a; b',
      ...where,
    });
  });

  it.each([null, 7, {}, { text: 1 }, { text: 'a', remedy: {} }, { text: 'a', sequence: '1' }])(
    'is dropped if it is %o',
    (value) => {
      expect(decodeProblem(value)).toBeUndefined();
    },
  );
});
