// @module-tag slow
import { describe, expect, it } from 'vitest';
import { runDeadLetters } from '../../../../lib/cli/dead-letters/run-dead-letters.js';
import { testIo } from '../../../support/test-io.js';

async function run(argv: string[], env: Record<string, string> = {}) {
  const io = testIo({ env });
  return { exitCode: await runDeadLetters(argv, io), out: io.out(), err: io.err() };
}

describe('dead-letters rejects invalid usage before connecting', () => {
  it.each<[string, string[], RegExp]>([
    ['no subject', ['list'], /--subject/],
    ['an illegal subject', ['list', '--subject', 'a.>'], /wildcard/],
    ['no number', ['show', '--subject', 'dead'], /sequence/],
    ['an invalid number', ['show', 'x', '--subject', 'dead'], /whole number/],
    ['the number 0', ['show', '0', '--subject', 'dead'], /1 or more/],
    ['an invalid range', ['replay', '--from', '-1', '--subject', 'dead'], /whole number/],
    ['two targets', ['replay', '1', '--handler', '--to-subject', '--subject', 'dead'], /cannot be used with/],
    ['no entries', ['replay', '--subject', 'dead'], /error: select entries with exactly one of/],
    [
      'two kinds of entry selectors',
      ['drop', '1', '--all', '--subject', 'dead'],
      /error: select entries with exactly one of/,
    ],
    ['a duration of zero', ['list', '--subject', 'dead', '--timeout', '0'], /--timeout.*from 1 to/],
    ['an unknown option', ['drop', '1', '--subject', 'dead', '--forse'], /--forse/],
  ])('%s', async (_what, argv, reason) => {
    const { exitCode, out, err } = await run(argv, { NATS_URL: 'nats://127.0.0.1:1' });
    expect(exitCode).toBe(1);
    expect(out).toBe('');
    expect(err).toMatch(reason);
    expect(err).not.toContain('ECONNREFUSED');
  });

  it('an unknown command, with its own exit code', async () => {
    expect(await run(['remove'])).toMatchObject({ exitCode: 2, err: expect.stringContaining('remove') });
  });

  it('an invalid connection option, which the error names', async () => {
    const { exitCode, err } = await run(['list', '--subject', 'dead', '--servers', 'https://app:secret@h']);
    expect(exitCode).toBe(1);
    expect(err).toContain('option "servers"');
    expect(err).not.toContain('secret');
  });
});

describe('help', () => {
  it('never prints a password from the environment', async () => {
    const { exitCode, out } = await run(['list', '--help'], { NATS_URL: 'nats://app:secret@h:4222' });
    expect(exitCode).toBe(0);
    expect(out).toContain('h:4222');
    expect(out).not.toContain('secret');
  });
});

describe('an unreachable server', () => {
  it('is reported once, and fails the command after the timeout', async () => {
    const { exitCode, err } = await run(['list', '--subject', 'dead', '--servers', '127.0.0.1:1', '--timeout', '1500']);
    expect(exitCode).toBe(1);
    expect(err.split('\n')).toEqual([
      'not connected to the server; retrying for up to 1500 ms',
      expect.stringMatching(/^error: could not connect to nats:.*ECONNREFUSED/),
      '',
    ]);
  });

  it('is reported without the password', async () => {
    const servers = 'nats://app:secret@127.0.0.1:1';
    const { err } = await run(['list', '--subject', 'dead', '--servers', servers, '--timeout', '1500']);
    expect(err).toContain('could not connect to nats://***@127.0.0.1:1');
    expect(err).not.toContain('secret');
  });
});
