// @module-tag slow
import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { contract, listenerFor } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { runCommand, startCommand } from '../../support/run-command.js';

contract('emit', (t) => {
  const emit = (...argv: string[]) => runCommand(t.broker, 'emit', ...argv);
  const peek = async (subject: string) => (await runCommand(t.broker, 'peek', subject, '--json')).out;
  const readStored = async (subject: string) => JSON.parse(await peek(subject)).map(({ data }) => data);

  it('reaches a handler with its id, key and headers', async () => {
    const subject = fresh('order');
    const seen: unknown[] = [];
    const listener = listenerFor(subject, {}, (data, context) => {
      seen.push([data, Object.fromEntries(context.getHeaders())]);
    });
    await t.app({ controllers: [listener] });
    const flags = ['--id', 'e1', '--key', 'k', '--header', 'tenant=a=b', '--header', 'X-Origin: cli'];
    expect(await emit(subject, '{"id": 1}', ...flags)).toEqual({
      exitCode: 0,
      out: `stored 1 event on "${subject}"\n`,
      err: '',
    });
    await t.eventually(() => seen.length > 0);
    expect(seen).toEqual([[{ id: 1 }, { id: 'e1', key: 'k', tenant: 'a=b', 'x-origin': 'cli' }]]);
  });

  it('publishes JSON Lines from standard input in order, with large numbers unchanged', async () => {
    const subject = fresh('order');
    const { io, ended } = startCommand(t.broker, 'emit', subject, '--json');
    io.stdin.end('1790000000000000001\r\n19.90\r\n');
    expect(await ended).toBe(0);
    expect(JSON.parse(io.out())).toEqual({ subject, total: 2, stored: 2, duplicate: false });
    expect((await peek(subject)).match(/(?<="data": ).*/g)).toEqual(['1790000000000000001', '19.90']);
  });

  it('publishes an indented file as one event', async () => {
    const subject = fresh('order');
    await emit(subject, '--file', 'nest-cli.json');
    expect(await readStored(subject)).toEqual([JSON.parse(readFileSync('nest-cli.json', 'utf8'))]);
  });

  it('on JetStream, reports a repeated id and a subject without subscribers', async () => {
    const subject = fresh('order');
    const isJetStream = t.broker.driver !== undefined;
    await emit(subject, '1', '--id', 'a');
    const { out, err } = await emit(subject, '2', '--id', 'a', '--json');
    expect(JSON.parse(out)).toMatchObject({ stored: isJetStream ? 0 : 1, duplicate: isJetStream });
    expect(err.includes('no service subscribes')).toBe(isJetStream);
  });

  it.each([
    ['a later line is invalid', ['1\n{'], 'line 2 of the argument'],
    ['a later line is too large', [`1\n"${'x'.repeat(1_100_000)}"`], 'line 2 of the argument has 1,100,002 bytes'],
    ["cmd has kept the argument's single quotes", ["'{title:Front row}'"], String.raw`like "{\"id\":1}"`],
    ['several events would share an id', ['1\n2', '--id', 'a'], '--id cannot be used with 2 events'],
    ['a header has no value', ['1', '--header', 'tenant'], '--header takes name=value'],
    ['the file is missing', ['--file', 'missing.json'], '--file cannot be read'],
    [
      'a file with a relative path is missing',
      ['--file', 'order.json'],
      "no such file or directory, open 'order.json'",
    ],
    ['the file is not JSON', ['--file', 'README.md'], 'README.md'],
    ['--file is given the payload', ['--file', '{"pin":1}'], 'is not shown'],
    ['it gets both an argument and a file', ['1', '--file', 'nest-cli.json'], 'not both'],
  ])('sends nothing if %s', async (_condition, argv, message) => {
    const subject = fresh('order');
    expect(await emit(subject, ...argv)).toEqual({ exitCode: 2, out: '', err: expect.stringContaining(message) });
    await emit(subject, '"only"');
    expect(await readStored(subject)).toEqual(['only']);
  });

  it('does not wait for a payload from a terminal', async () => {
    const { io, ended } = startCommand(t.broker, 'emit', fresh('order'));
    Object.assign(io.stdin, { isTTY: true });
    expect([await ended, io.err()]).toEqual([2, expect.stringContaining('the payload is missing')]);
  });

  it('says which events were stored when it is interrupted', async () => {
    const subject = fresh('order');
    const { io, ended } = startCommand(t.broker, 'emit', subject, '1\n\n2\n3');
    io.stop();
    expect(await ended).toBe(143);
    expect(io.out()).toMatch(/^stored 1 of 3 events .*: all before line 3\. The event on line 3 was not stored/);
    expect(await readStored(subject)).toEqual([1]);
  });
});
