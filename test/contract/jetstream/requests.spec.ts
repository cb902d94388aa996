// Raw API requests, to which the embedded JetStream must reply exactly as a real server does.
import type { NatsConnection } from '@nats-io/transport-node';
import { headers } from '@nats-io/transport-node';
import { expect, it } from 'vitest';
import { contract } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { natsServerMinor } from '../../support/real-server.js';
import { eventually } from '../../support/wait.js';

interface ErrorReply {
  readonly error?: { readonly code: number; readonly err_code: number; readonly description: string };
}

contract(
  'requests to JetStream',
  (t) => {
    async function createStream(config: object = {}) {
      const client = await t.client();
      await client.connect();
      const nats = client.unwrap<NatsConnection>();
      const stream = fresh('ORDERS');
      const ask = async <Reply>(request: string, body: unknown = {}) =>
        (await nats.request(`$JS.API.${request}`, JSON.stringify(body))).json<Reply & ErrorReply>();
      const refusal = async (request: string, body?: unknown) => {
        const { error } = await ask(request, body);
        return `${error?.code} ${error?.err_code} ${error?.description}`;
      };
      const made = await ask(`STREAM.CREATE.${stream}`, { name: stream, subjects: [`${stream}.>`], ...config });
      expect(made.error).toBeUndefined();
      const read = (options: object = {}) =>
        ask(`CONSUMER.CREATE.${stream}.reader`, {
          stream_name: stream,
          config: { name: 'reader', durable_name: 'reader', ack_policy: 'explicit', ...options },
        });
      /** Collects the messages on an inbox: the data of events and the text of statuses. */
      const pull = (request: object | string) => {
        const got: string[] = [];
        const replies: string[] = [];
        const inbox = `${fresh('inbox')}.pull`;
        nats.subscribe(inbox, {
          callback: (_error, message) => {
            const { code = 0, description = '' } = message.headers ?? {};
            got.push(code === 0 ? message.string() : `${code} ${description}`);
            if (message.reply !== undefined && message.reply !== '') replies.push(message.reply);
          },
        });
        const body = typeof request === 'string' ? request : JSON.stringify(request);
        nats.publish(`$JS.API.CONSUMER.MSG.NEXT.${stream}.reader`, body, { reply: inbox });
        return { got, replies };
      };
      const publish = async (...ids: readonly string[]) => {
        for (const id of ids) await nats.request(`${stream}.placed`, id);
      };
      return { nats, stream, ask, refusal, read, pull, publish };
    }

    it("are rejected with the server's error codes and descriptions", async () => {
      const { stream, refusal, ask, read } = await createStream();
      const other = fresh('OTHER');
      await read();
      const put = (config: object, action = '') =>
        refusal(`CONSUMER.CREATE.${stream}.reader`, {
          stream_name: stream,
          config: { name: 'reader', durable_name: 'reader', ack_policy: 'explicit', ...config },
          action,
        });
      expect([
        await refusal('STREAM.INFO.none'),
        await refusal(`CONSUMER.INFO.${stream}.none`),
        await refusal(`STREAM.MSG.GET.${stream}`, { seq: 7 }),
        await refusal(`STREAM.CREATE.${other}`, { name: other, subjects: [`${stream}.*`] }),
        await refusal(`STREAM.CREATE.${stream}`, { name: stream, subjects: [other] }),
        await refusal(`STREAM.CREATE.${other}`, { name: other, subjects: [other], max_age: 1 }),
        await refusal(`STREAM.UPDATE.${stream}`, { name: stream, subjects: [`${stream}.>`], storage: 'memory' }),
        await put({ max_deliver: 3 }, 'create'),
        await put({ ack_policy: 'all' }),
        await put({ filter_subjects: ['a.*', 'a.b'] }),
        await put({ deliver_policy: 'by_start_sequence' }),
      ]).toEqual([
        '404 10059 stream not found',
        '404 10014 consumer not found',
        '404 10037 no message found',
        '400 10065 subjects overlap with an existing stream',
        '400 10058 stream name already in use with a different configuration',
        '500 10052 max age needs to be >= 100ms',
        '500 10052 stream configuration update can not change storage type',
        '400 10148 consumer already exists',
        '500 10012 ack policy can not be updated',
        '400 10138 consumer subject filters cannot overlap',
        '400 10094 consumer delivery policy is deliver by start sequence, but optional start sequence is not set',
      ]);
      expect(await ask('STREAM.NAMES', { subject: `${stream}.placed` })).toMatchObject({ streams: [stream] });
    });

    it('for a batch return the available events, followed by a status', async () => {
      const { read, pull, publish } = await createStream();
      await read({ max_batch: 5 });
      const early = pull({ no_wait: true, batch: 1 });
      await eventually(() => expect(early.got).toEqual(['404 No Messages']));
      await publish('a', 'b', 'c');
      const single = pull('');
      await eventually(() => expect(single.got).toEqual(['a']));
      const two = pull({ batch: 5, no_wait: true });
      // Older releases of nats-server reply with 408.
      const end = expect.stringMatching(/^404 No Messages$|^408 Request Timeout$/) as string;
      await eventually(() => expect(two.got).toEqual(['b', 'c', end]));
      const much = pull({ batch: 6, expires: 1e9 });
      await eventually(() => expect(much.got).toEqual(['409 Exceeded MaxRequestBatch of 5']));
      const bad = pull({ batch: 1, expires: 1e9, idle_heartbeat: 9e8 });
      await eventually(() => expect(bad.got).toEqual(['400 Bad Request - heartbeat value too large']));
      const quiet = pull({ batch: 1, expires: 8e8, idle_heartbeat: 3e8 });
      await eventually(() => expect(quiet.got.at(-1)).toBe('408 Request Timeout'));
      expect(new Set(quiet.got)).toEqual(new Set(['100 Idle Heartbeat', '408 Request Timeout']));
      await publish('large event');
      const small = pull({ batch: 1, expires: 1e9, max_bytes: 10 });
      await eventually(() => expect(small.got).toEqual(['409 Message Size Exceeds MaxBytes']));
    });

    it('can nak, nak with a delay, terminate and ack an event', async () => {
      const { nats, stream, ask, read, pull, publish } = await createStream();
      await read({ ack_wait: 60e9 });
      await publish('a', 'b', 'c');
      const { got, replies } = pull({ batch: 10, expires: 20e9 });
      await eventually(() => expect(got).toEqual(['a', 'b', 'c']));
      nats.publish(replies[0]!, '-NAK');
      nats.publish(replies[1]!, '-NAK {"delay":300000000}');
      nats.publish(replies[2]!, '+TERM');
      await eventually(() => expect(got).toEqual(['a', 'b', 'c', 'a', 'b']));
      // The server confirms an ack that has a reply subject.
      await nats.request(replies[3]!, '+ACK');
      await nats.request(replies[4]!, '+ACK');
      const info = await ask<{ num_ack_pending: number; ack_floor: object }>(`CONSUMER.INFO.${stream}.reader`);
      expect(info).toMatchObject({ num_ack_pending: 0, ack_floor: { stream_seq: 3 } });
    });

    it.skipIf(natsServerMinor() < 12)('to store an event are rejected with a reason', async () => {
      const { nats, stream } = await createStream({ max_msg_size: 100, discard: 'new', max_msgs: 1 });
      const refusal = async (data: string, given: Readonly<Record<string, string>> = {}) => {
        const all = headers();
        for (const [name, value] of Object.entries(given)) all.set(name, value);
        const { error } = (await nats.request(`${stream}.placed`, data, { headers: all })).json<ErrorReply>();
        return error === undefined ? 'stored' : `${error.code} ${error.err_code} ${error.description}`;
      };
      expect([
        await refusal('x'.repeat(101)),
        await refusal('x', { 'Nats-Expected-Stream': 'other' }),
        await refusal('x', { 'Nats-Expected-Last-Sequence': '7' }),
        await refusal('x', { 'Nats-TTL': '5s' }),
        await refusal('x', { 'Nats-Schedule': '@at 2030-01-01T00:00:00Z', 'Nats-Schedule-Target': 'any' }),
        await refusal('x'),
        await refusal('x'),
      ]).toEqual([
        '400 10054 message size exceeds maximum allowed',
        '400 10060 expected stream does not match',
        '400 10071 wrong last sequence: 0',
        '400 10166 per-message TTL is disabled',
        '400 10188 message schedules is disabled',
        'stored',
        '503 10077 maximum messages exceeded',
      ]);
    });
  },
  { clock: 'real', needs: ['nack'] },
);
