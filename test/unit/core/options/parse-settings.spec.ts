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

describe('parsing a user-typed setting', () => {
  it.each([' shop ', '"shop"', "'shop'", '\uFEFFshop', 'shop\r\n', '" shop "\r'])('reads %j as shop', (text) => {
    expect([parseText(text), parsePath(text), parseKeyword(text.toUpperCase())]).toEqual(['shop', 'shop', 'shop']);
  });

  it('keeps quotes that are part of the value', () => {
    expect(['"a" or "b"', '"a', `"it's"`].map(parseText)).toEqual(['"a" or "b"', '"a', "it's"]);
  });

  it('keeps the spaces and quotes of a secret, but strips the line ending', () => {
    expect([' a b \n', '" a"\r', '\uFEFFa'].map(parseSecret)).toEqual([' a b ', '" a"', 'a']);
  });

  it('resolves paths in the home directory', () => {
    expect(['~/nats/user.creds', '~', '~other/x', 'a/~/b'].map(parsePath)).toEqual([
      join(homedir(), 'nats/user.creds'),
      homedir(),
      '~other/x',
      'a/~/b',
    ]);
  });

  it.each(['a,b', ' a , b ,', '"a, b",', `'a','b'`, ',a,,b\r\n'])('reads %j as a list of a and b', (list) => {
    expect(parseList(list)).toEqual(['a', 'b']);
  });
});
