import { execFileSync } from 'node:child_process';
import { expect, it } from 'vitest';
import { UnusedStreamOptionsError } from '../../../../lib/core/errors/options.js';
import { shellQuote, formatShellCommand, formatShellOption } from '../../../../lib/core/errors/shell-command.js';
import { findDifferences, toWarning } from '../../../../lib/drivers/jetstream/streams/existing-stream.js';

it.skipIf(process.platform === 'win32')('quotes a name so that a POSIX shell reads it literally', () => {
  const names = ['orders', 'ticket:created', 'заказы', 'two words', "it's", '$HOME', 'a;b', '*', 'a\\b', '"'];
  const read = execFileSync('sh', ['-c', `printf '%s\\n' ${names.map(shellQuote).join(' ')}`], { encoding: 'utf8' });
  expect(read.split('\n').slice(0, -1)).toEqual(names);
  expect(names.slice(0, 3).map(shellQuote)).toEqual(names.slice(0, 3));
});

it('keeps a name that begins with "-" from being parsed as an option', () => {
  expect(formatShellCommand('resume', ['ticket:created'], [formatShellOption('service', 'mail room')])).toBe(
    "resume ticket:created --service 'mail room'",
  );
  expect(formatShellCommand('resume', ['-a'], [formatShellOption('service', '-b c')])).toBe(
    "resume --service='-b c' -- -a",
  );
});

it.skipIf(process.platform === 'win32')('passes unusual names whole to the commands that warnings advise', () => {
  const [name, subjects] = ["shop$eu's", ["o'reilly.*", '$x.>']];
  const options = { declare: [{ name, subjects, settings: { given: [] } }], stream: { given: [] } } as never;
  const differences = findDifferences(options, '$x.y', { name, subjects: [] });
  const warnings = [toWarning(name, differences, options), new UnusedStreamOptionsError(name, {})];
  const words = warnings.map(({ message }) => {
    const command = /"nats (stream edit .*?)"/.exec(message)![1];
    return execFileSync('sh', ['-c', `printf '%s\\n' ${command}`], { encoding: 'utf8' })
      .trim()
      .split('\n');
  });
  expect(words).toEqual([
    ['stream', 'edit', name, '--subjects', subjects.join()],
    ['stream', 'edit', name],
  ]);
});
