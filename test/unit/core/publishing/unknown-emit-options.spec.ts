// JavaScript and casts bypass the types, so a misspelled emit option must not be silently ignored.
import { describe, expect, it } from 'vitest';
import { InvalidOptionError } from '../../../../lib/core/errors/options.js';
import { checkEmitOptions } from '../../../../lib/core/publishing/unknown-emit-options.js';

describe('emit options', () => {
  it('are accepted if they are known or undefined', () => {
    const all = { id: '1', key: 'a', headers: {}, delayMs: 1, at: undefined, ttlMs: 1_000, delay: undefined };
    expect(checkEmitOptions(all)).toBe(all);
  });

  it.each([
    [{ delay: 5_000 }, /unknown option "delay".*did you mean "delayMs"/],
    [{ ttlMS: 5_000 }, /unknown option "ttlMS".*did you mean "ttlMs"/],
    [{ tenant: 'blue' }, /"tenant".*there are id, key, headers, delayMs, at, ttlMs/],
    ['17', /an object.*got "17"/],
    [5_000, /an object.*got 5000/],
  ])('%j are refused with the correct names', (options, message) => {
    expect(() => checkEmitOptions(options)).toThrow(InvalidOptionError);
    expect(() => checkEmitOptions(options)).toThrow(message);
  });
});
