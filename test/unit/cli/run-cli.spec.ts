// @module-tag slow
import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { runCli } from '../../../lib/cli/run-cli.js';
import { testIo } from '../../support/test-io.js';

const { version } = JSON.parse(readFileSync(new URL('../../../package.json', import.meta.url), 'utf8')) as {
  version: string;
};

async function run(...argv: string[]) {
  const io = testIo();
  return { exitCode: await runCli(argv, io), out: io.out(), err: io.err() };
}

describe('nestjs-stan', () => {
  it.each(['--help', '-h', 'help'])('prints its commands for %s', async (flag) => {
    const { exitCode, out } = await run(flag);
    expect(exitCode).toBe(0);
    expect(out).toContain('dead-letters');
  });

  it.each(['--version', '-V'])('prints its version for %s', async (flag) => {
    expect(await run(flag)).toMatchObject({ exitCode: 0, out: `${version}\n` });
  });

  it('accepts arguments from a script with Windows line endings', async () => {
    const help = await run('lag', '--help');
    expect(await run('lag', '--help\r')).toEqual(help);
    expect(await run('lag', '--help', '\r')).toEqual(help);
  });

  it('prints its commands as an error when the command is missing or unknown', async () => {
    expect(await run()).toMatchObject({ exitCode: 2, out: '' });
    const unknown = await run('dead-leters');
    expect(unknown).toMatchObject({ exitCode: 2, out: '' });
    expect(unknown.err).toContain('no command "dead-leters"; did you mean "dead-letters"?\n');
    expect((await run('kafka')).err).toContain('no command "kafka"\n');
  });

  it.each([['lag'], ['server'], ['dead-letters', 'replay']])(
    'prints the help of a command for help %s',
    async (...names) => {
      const help = await run('help', ...names);
      expect(help).toEqual(await run(...names, '--help'));
      expect(help).toMatchObject({
        exitCode: 0,
        out: expect.stringContaining(`nestjs-stan ${names.join(' ')} `) as string,
      });
    },
  );

  it("lists a command's own flags before the shared ones", async () => {
    expect((await run('dead-letters', 'list', '--help')).out).toMatch(/Options:.*--service.*--all.*Connection:/s);
    expect((await run('peek', '--help')).out).toMatch(
      /Options:.*--last.*Connection:.*--driver.*Login and TLS:.*--user/s,
    );
  });

  it('has an example for each command, which uses only flags of that command', async () => {
    const commands: string[][] = [[]];
    for (const names of commands) {
      const [help = '', examples = ''] = (await run(...names, '--help')).out.split(/^Examples?:/m);
      const subcommands = help.split('Commands:')[1]?.match(/(?<=^ {2})(?!help)[a-z-]+/gm) ?? [];
      commands.push(...subcommands.map((name) => [...names, name]));
      if (subcommands.length > 0) continue;
      expect(examples).toContain(`nestjs-stan ${names.join(' ')} `);
      for (const flag of examples.match(/ --[a-z-]+/g) ?? []) expect(help).toContain(`${flag} `);
    }
    expect(commands).toContainEqual(['migrate', 'verify']);
  });

  it('rejects help for an unknown command', async () => {
    expect(await run('help', 'lagg')).toMatchObject({ exitCode: 2, err: expect.stringContaining('"lag"?') as string });
  });

  it('passes the remaining arguments to the command', async () => {
    const { exitCode, out } = await run('dead-letters', 'replay', '--help');
    expect(exitCode).toBe(0);
    expect(out).toContain('--dry-run');
  });
});

it('a command that needs no broker accepts the connection flags', async () => {
  const io = testIo();
  await runCli(
    ['outbox', 'list', '--database', 'orders', '--driver', 'jetstream', '--servers', 'a', '--tls-first'],
    io,
  );
  expect(io.err()).toMatch(/^error: --database takes a URL/);
});
