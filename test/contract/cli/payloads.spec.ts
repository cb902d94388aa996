// @module-tag slow
import { expect, it } from 'vitest';
import { contract } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { runCommand, startCommand } from '../../support/run-command.js';
import { eventually } from '../../support/wait.js';

const latin1 = Buffer.from('{"id":"e","name":"Müller"}', 'latin1');
const payloads = [
  '\uFEFF{"id":"a","name":"two  spaces"}',
  '{"id": "b", "price": 10.0}',
  '{"id":"c","price":19.90}',
  '{"id":1790000000000000001,"price":1.000000000000000001}',
  latin1,
  'plain text',
];

contract('payloads in the CLI', (t) => {
  async function publish(subject: string, all: readonly (string | Buffer)[]) {
    const client = await t.client({ serializer: { serialize: ({ data }) => data } });
    for (const payload of all) await client.emitAsync(subject, payload);
    return subject;
  }

  it('are searched as handlers decode them, with numbers compared exactly', async () => {
    const subject = await publish(fresh('orders'), payloads);
    const find = async (...search: string[]) => {
      const { out } = await runCommand(t.broker, 'find', subject, '--json', ...search);
      return out === '' ? [] : JSON.parse(out).map(({ sequence }) => sequence);
    };
    const [first] = await find('--id', 'a');
    expect(first).toBeTypeOf('number');
    expect(await find('--where', 'price=10')).toEqual([first + 1]);
    expect(await find('--where', 'price=19.90')).toEqual([first + 2]);
    expect(await find('--id', '1790000000000000001')).toEqual([first + 3]);
    expect(await find('--where', 'price=1')).toEqual([]);
  });

  it('are counted if find cannot search them', async () => {
    const subject = await publish(fresh('orders'), payloads);
    const { exitCode, err } = await runCommand(t.broker, 'find', subject, '--id', 'e');
    expect(exitCode).toBe(2);
    expect(err).toContain('2 of 6 events are not JSON in UTF-8');
    expect(err).not.toContain('never stored');
    expect((await runCommand(t.broker, 'find', subject, '--id', 'a')).err).toContain('2 of 6 events');
  });

  it('are shown by peek as they were published', async () => {
    const subject = await publish(fresh('orders'), payloads);
    const { out, err } = await runCommand(t.broker, 'peek', subject);
    for (const text of ['{"id":"a","name":"two  spaces"}', '19.90', 'M\\xfcller']) expect(out).toContain(text);
    expect(err).toContain('2 of 6 events are not JSON in UTF-8');
    const json = (await runCommand(t.broker, 'peek', subject, '--json')).out;
    for (const number of ['10.0', '19.90', '1.000000000000000001']) expect(json).toContain(`"price": ${number}\n`);
    expect(JSON.parse(json)).toMatchObject([
      { data: { id: 'a' } },
      ...[{}, {}, {}],
      { base64: latin1.toString('base64') },
      { data: 'plain text' },
    ]);
  });

  it('are counted by tail when it stops', async () => {
    const subject = await publish(fresh('orders'), ['{}']);
    const { io, ended } = startCommand(t.broker, 'tail', subject);
    await eventually(() => expect(io.err()).toContain('waiting for events'));
    await publish(subject, payloads);
    await eventually(() => expect(io.out()).toContain('plain text'));
    io.stop();
    expect(await ended).toBe(0);
    expect(io.err()).toContain('2 of 6 events are not JSON in UTF-8');
  });
});
