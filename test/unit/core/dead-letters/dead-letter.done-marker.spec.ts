import { describe, expect, it } from 'vitest';
import type { DoneMarker } from '../../../../lib/core/dead-letters/dead-letter.js';
import { encodeDoneMarker, parseDoneMarker, parseDeadLetter } from '../../../../lib/core/dead-letters/dead-letter.js';

const marker: DoneMarker = {
  version: 1,
  kind: 'done',
  sequence: 2,
  action: 'dropped',
  at: '2026-01-01T00:00:00.000Z',
  by: 'a@b',
};

describe('a done marker', () => {
  it('round-trips, and is not parsed as a dead letter', () => {
    expect(parseDoneMarker(encodeDoneMarker(marker))).toEqual(marker);
    expect(parseDeadLetter(encodeDoneMarker(marker))).toBeUndefined();
  });

  it.each([
    ['invalid JSON', 'x'],
    ['null', 'null'],
    ['another kind', { ...marker, kind: 'open' }],
    ['another version', { ...marker, version: 2 }],
    ['another action', { ...marker, action: 'eaten' }],
    ['an invalid sequence', { ...marker, sequence: '2' }],
    ['no author', { ...marker, by: undefined }],
  ])('is not read from %s', (_what, value) => {
    expect(parseDoneMarker(Buffer.from(typeof value === 'string' ? value : JSON.stringify(value)))).toBeUndefined();
  });
});
