import { jetstreamManager } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';
import { durableQueue } from 'nestjs-stan';
import { expect, it, onTestFinished, vi } from 'vitest';
import { JetStreamChannels } from '../../../lib/drivers/jetstream/jetstream-channels.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { contract, listenerFor, upTo } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { runCommand } from '../../support/run-command.js';

contract('the CLI on streams created by an operator', (t) => {
  const run = (...argv: string[]) => runCommand(t.broker, ...argv);

  async function createStream(subjects: string[], config: object = {}) {
    const operator = await connect({ servers: t.broker.url });
    cleanUpAfterTest(() => operator.close());
    const { streams, consumers } = await jetstreamManager(operator);
    const name = fresh('shop');
    await streams.add({ name, subjects, ...config });
    return { name, streams, consumers };
  }

  async function publish(subject: string, ids: readonly number[]) {
    const client = await t.rawClient();
    for (const id of ids) await client.publish(subject, JSON.stringify({ id }));
  }

  it('peek shows the requested number of events, even with other subjects in between', async () => {
    const [ticket, order] = [fresh('ticket'), fresh('order')];
    await createStream([ticket, order]);
    await publish(ticket, [1, 2, 3]);
    await publish(order, upTo(50));
    await publish(ticket, [4]);
    const { out } = await run('peek', ticket, '--last', '3', '--json');
    expect(JSON.parse(out)).toMatchObject([{ data: { id: 2 } }, { data: { id: 3 } }, { data: { id: 4 } }]);
  });

  it('emit warns of default settings only if it has created the stream', async () => {
    const [subject, prefix] = [fresh('ticket'), fresh('order')];
    await createStream([`${prefix}.>`]);
    expect((await run('emit', subject, '1')).err).toContain('nats stream rm');
    for (const covered of [subject, `${prefix}.placed`])
      expect((await run('emit', covered, '1')).err).toBe(`warning: no service subscribes to "${covered}" yet\n`);
  });

  it('find lists the channels once, however many subjects have a match', async () => {
    const subjects = [fresh('ticket'), fresh('order'), fresh('payment')];
    for (const subject of subjects) await publish(subject, [1]);
    const listing = vi.spyOn(JetStreamChannels.prototype, 'channels');
    onTestFinished(() => listing.mockRestore());
    const { out } = await run('find', ...subjects, '--id', '1', '--json');
    expect(JSON.parse(out)).toMatchObject(subjects.map((subject) => ({ subject })));
    expect(listing).toHaveBeenCalledOnce();
  });

  it('emit stops at the first event that the stream rejects, and names its line', async () => {
    const subject = fresh('ticket');
    const { name, streams } = await createStream([subject], { max_msg_size: 500 });
    const { exitCode, out } = await run('emit', subject, `1\n"${'x'.repeat(600)}"\n3`, '--json');
    expect([exitCode, JSON.parse(out)]).toMatchObject([2, { stored: 1, failure: { line: 2, mayBeStored: false } }]);
    expect((await streams.info(name)).state.messages).toBe(1);
  });

  it('find does not report an event as handled if it is older than the subscription', async () => {
    const subject = fresh('ticket');
    await createStream([subject]);
    await publish(subject, [1]);
    const options = { ...durableQueue('audit'), startAt: { sequence: 2 } };
    await t.app({ controllers: [listenerFor(subject, options, () => undefined)] });
    await publish(subject, [2]);
    await t.eventually(async () => (await run('find', subject, '--id', '2')).out.includes('audit: acked\n'));
    expect((await run('find', subject, '--id', '1')).out).toContain('audit: never sent');
  });

  it('read-only commands remove no events from a work queue', async () => {
    const ticket = fresh('ticket');
    const { name, streams } = await createStream([ticket], { retention: 'workqueue' });
    await publish(ticket, [1, 2, 3]);
    // A consumer of a work queue removes what it reads, and the server only lets it start at the beginning.
    for (const [verb, ...rest] of [['peek'], ['find', '--id', '1'], ['find', '--sequence', '1']] as const)
      expect(await run(verb, ticket, ...rest, '--timeout', '1000')).toMatchObject({ exitCode: 2, out: '' });
    expect((await run('find', '--id', 'none')).err).toContain(`left out the stream "${name}"`);
    expect((await streams.info(name)).state.messages).toBe(3);
  });
});
