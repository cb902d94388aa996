import { homedir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import {
  parseList,
  parsePath,
  parseSecret,
  parseText,
  parseKeyword,
} from '../../../../lib/core/options/parse-settings.js';

describe('a setting as people type it', () => {
  it.each([' shop ', '"shop"', "'shop'", '\uFEFFshop', 'shop\r\n', '" shop "\r'])('%j is read as shop', (text) => {
    expect([parseText(text), parsePath(text), parseKeyword(text.toUpperCase())]).toEqual(['shop', 'shop', 'shop']);
  });

  it('keeps the quotes that belong to it', () => {
    expect(['"a" or "b"', '"a', `"it's"`].map(parseText)).toEqual(['"a" or "b"', '"a', "it's"]);
  });

  it('keeps the blanks and quotes of a secret, and no line end', () => {
    expect([' a b \n', '" a"\r', '\uFEFFa'].map(parseSecret)).toEqual([' a b ', '" a"', 'a']);
  });

  it('finds files in the home folder', () => {
    expect(['~/nats/user.creds', '~', '~other/x', 'a/~/b'].map(parsePath)).toEqual([
      join(homedir(), 'nats/user.creds'),
      homedir(),
      '~other/x',
      'a/~/b',
    ]);
  });

  it.each(['a,b', ' a , b ,', '"a, b",', `'a','b'`, ',a,,b\r\n'])('%j is a list of a and b', (list) => {
    expect(parseList(list)).toEqual(['a', 'b']);
  });
});
