import { describe, expect, it } from 'vitest';
import { JetStreamApiError } from '../../../../../lib/drivers/jetstream/connection/jetstream-api.js';
import { FollowedStream } from '../../../../../lib/drivers/jetstream/reading/followed-stream.js';
import { FakeClock, settled } from '../../../../support/fake-clock.js';

/** Event 7 is stored at minute 7. */
const at = (minute: number) => new Date(Date.UTC(2030, 0, 1, 0, minute)).toISOString();

const toStream = (end: number, more = {}) => ({
  config: { name: 'SHOP', subjects: ['order'] },
  state: { first_seq: 1, last_seq: end },
  created: at(0),
  ts: at(60),
  ...more,
});

const toConsumer = (position: number, more = {}, config = {}) => ({
  config: { filter_subject: 'order', metadata: { 'nestjs-stan.client': 'mail-0' }, ...config },
  delivered: { stream_seq: position, consumer_seq: 5 },
  ack_floor: { stream_seq: position },
  num_pending: 0,
  num_ack_pending: 0,
  created: at(0),
  ts: at(60),
  ...more,
});

const noAck = { ack_floor: { stream_seq: 0 } };
const noLeader = { cluster: { name: 'east' } };

/** A durable subscription that has bound to a consumer, in a stream of 50 events. */
async function follow(first = toConsumer(50), { isBound = true } = {}) {
  const server = {
    stream: toStream(50),
    /** The next responses; the last one repeats. */
    consumers: [first] as (object | undefined)[],
    getTime: at as (sequence: number) => string | undefined,
    deletions: 0,
  };
  const orMissing = (found: unknown) =>
    found === undefined ? Promise.reject(new JetStreamApiError('not found', 404, 10_014)) : Promise.resolve(found);
  const api = {
    streamInfo: () => Promise.resolve(server.stream),
    consumerInfo: () => orMissing(server.consumers.length > 1 ? server.consumers.shift() : server.consumers[0]),
    getEvent: (_: string, { seq }) => orMissing(server.getTime(seq) && { message: { seq, time: server.getTime(seq) } }),
    deleteConsumer: () => Promise.resolve((server.deletions += 1)),
  };
  const clock = new FakeClock();
  const host = {
    api,
    clock,
    streams: { ensure: () => Promise.resolve('SHOP') },
    formerSubjects: { streamsWith: () => Promise.resolve([]) },
    reconnector: { problems: { clear: () => undefined } },
  };
  const followed = new FollowedStream({ subject: 'order', durableName: 'mail' } as never, 'mail', host as never);
  const find = async () => (await Promise.all([followed.reconcile(), settled().then(() => clock.advance(5_000))]))[0];
  if (isBound) followed.follow(await find(), first as never, { isCreatedHere: false, isReading: false });
  await settled();
  return { server, followed, find };
}

describe('a durable is kept', () => {
  it.each([
    ['is still stored', at],
    ['has been removed', () => undefined],
  ])('when creation times move and its last event %s', async (_, getTime) => {
    const { server, find } = await follow();
    const consumer = toConsumer(50, { created: at(55) });
    Object.assign(server, { stream: toStream(50, { created: at(70) }), consumers: [consumer], getTime });
    expect(await find()).toMatchObject({ consumer, change: undefined });
    expect(server.deletions).toBe(0);
  });

  it.each([
    ['the stream', toStream(40, noLeader), toConsumer(50)],
    ['the consumer', toStream(40), toConsumer(50, noLeader)],
    [
      'an empty consumer of a moved subject',
      toStream(50, { config: { name: 'SHOP', num_replicas: 3 } }),
      toConsumer(0),
    ],
  ])('when %s has no leader', async (_, stream, consumer) => {
    const { server, find } = await follow();
    Object.assign(server, { stream, consumers: [consumer] });
    await expect(find()).rejects.toMatchObject({ message: expect.stringContaining('no leader'), isTransient: true });
    expect(server.deletions).toBe(0);
  });

  it.each([1, 2, 3])('when a peer has created it after read %i of the outdated one', async (reads) => {
    const { server, find } = await follow();
    const replacement = toConsumer(40, { ...noAck, created: at(61) });
    server.stream = toStream(40);
    server.consumers = [...Array(reads).fill(toConsumer(50)), replacement];
    expect((await find()).consumer).toBe(replacement);
    expect(server.deletions).toBe(0);
  });

  it('when a peer has created it on a server whose clock is behind, and has read past the lost events', async () => {
    const { server, find } = await follow();
    const replacement = toConsumer(55, { created: at(59) }, { metadata: { 'nestjs-stan.after': at(0) } });
    Object.assign(server, { stream: toStream(55), consumers: [replacement], getTime: () => at(61) });
    expect((await find()).consumer).toBe(replacement);
  });

  it('when it was restored together with its stream', async () => {
    const { server, find } = await follow();
    Object.assign(server, { stream: toStream(55), consumers: [toConsumer(3)], getTime: () => at(61) });
    await find();
    expect(server.deletions).toBe(0);
  });

  it('when an operator has started it beyond the end', async () => {
    const { server, find } = await follow(toConsumer(99, {}, { opt_start_seq: 100, metadata: {} }));
    await find();
    expect(server.deletions).toBe(0);
  });

  it('when an event arrives during the check', async () => {
    const { followed, find } = await follow();
    const finding = find();
    followed.arrived({ sequence: 51, timestampNs: 1 } as never);
    expect((await finding).change).toBeUndefined();
  });
});

it.each([
  ['the stream ended at 40', { stream: toStream(40) }, 41],
  ['sequence 50 holds another event', { getTime: (sequence: number) => at(sequence > 40 ? 61 : sequence) }, 41],
  ['15 events to send', { stream: toStream(55), consumers: [toConsumer(50, { num_pending: 15 })] }, 41],
  ['filter lacked the subject', { consumers: [toConsumer(50, {}, { filter_subject: 'refund' })] }, 50],
])('a durable is replaced with the evidence "%s"', async (evidence, damage, sequence) => {
  const { server, followed, find } = await follow();
  Object.assign(server, damage);
  const start = await followed.findStart(await find());
  expect(start).toMatchObject({ warning: { reason: expect.stringContaining(evidence) }, startAt: { sequence } });
  expect(server.deletions).toBe(1);
});

it('a new process gets the events stored after a truncation if the durable has no ack and counts none as pending', async () => {
  const { followed, find } = await follow(toConsumer(70, { ...noAck, created: at(46) }), { isBound: false });
  expect((await followed.findStart(await find())).startAt).toEqual({ sequence: 46 });
});

it('a durable is replaced at sequence 1 if its stream has never held an event, as on an empty leader', async () => {
  const consumer = toConsumer(20, { delivered: { stream_seq: 20, consumer_seq: 20, last_active: at(20) } });
  const { server, followed, find } = await follow(consumer, { isBound: false });
  Object.assign(server, { stream: toStream(0, { state: { first_seq: 0, last_seq: 0 } }), getTime: () => undefined });
  expect((await followed.findStart(await find())).startAt).toEqual({ sequence: 1 });
});

describe('a durable whose start sequence is beyond the end after an empty disk', () => {
  async function start(consumerStage?: string, streamStage?: string, ackFloor = 99) {
    const metadata = { 'nestjs-stan.client': 'mail-0', 'nestjs-stan.stage': consumerStage };
    const consumer = toConsumer(99, { ack_floor: { stream_seq: ackFloor } }, { opt_start_seq: 100, metadata });
    const subscription = await follow(consumer, { isBound: false });
    Object.assign(subscription.server.stream.config, { metadata: { 'nestjs-stan.stage': streamStage } });
    return subscription;
  }

  it.each([
    ['its ack floor is just before its start', undefined, undefined, 99],
    ['it was migrated to a stream that is open', 'ready', 'open', 0],
    ['its migration is finished', 'ready', 'finished', 99],
  ])('is replaced at the first new event if %s', async (_, consumerStage, streamStage, ackFloor) => {
    const { followed, find } = await start(consumerStage, streamStage, ackFloor);
    expect((await followed.findStart(await find())).startAt).toEqual({ sequence: 1 });
  });

  it.each([
    ['ready', 'copying'],
    ['ready', 'closing'],
    ['back', 'open'],
  ])('is kept in the stage "%s" if its stream is %s', async (consumerStage, streamStage) => {
    const { server, find } = await start(consumerStage, streamStage);
    await find();
    expect(server.deletions).toBe(0);
  });
});

it.each([
  ['a new process', true],
  ['a running service', false],
])('after a truncation, %s warns that events may have been skipped: %s', async (_, isNew) => {
  const { server, followed, find } = await follow(toConsumer(50), { isBound: !isNew });
  server.stream = toStream(45);
  const { warning } = await followed.findStart(await find());
  expect(warning?.advice.includes('up to 45, may have been skipped')).toBe(isNew);
});

it('the replacement starts at the ack floor of an outdated durable that a peer has deleted first', async () => {
  const { server, followed, find } = await follow();
  server.stream = toStream(45);
  server.consumers = [toConsumer(50, { ack_floor: { stream_seq: 30 } }), undefined];
  expect((await followed.findStart(await find())).startAt).toEqual({ sequence: 31 });
  expect(server.deletions).toBe(0);
});

describe('the replacement of a durable without an ack', () => {
  it('starts after the history if nothing was delivered', async () => {
    const { server, followed, find } = await follow(toConsumer(50, noAck, { deliver_policy: 'new' }));
    server.consumers = [undefined];
    expect((await followed.findStart(await find())).startAt).toEqual({ sequence: 51 });
  });

  describe.each([
    ['a deletion', { consumers: [undefined] }],
    ['a truncation', { stream: toStream(45) }],
  ])('after %s', (_, damage) => {
    it.each([
      [{ deliver_policy: 'all' }, 1],
      [{ deliver_policy: 'new' }, 41],
      [{ deliver_policy: 'last' }, 40],
      [{ deliver_policy: 'by_start_sequence', opt_start_seq: 20 }, 20],
      [{ deliver_policy: 'by_start_sequence', opt_start_seq: 90 }, 41],
      [{ deliver_policy: 'by_start_time', opt_start_time: at(30) }, 30],
    ])('starts at the first delivered event with %o', async (config, sequence) => {
      const consumer = toConsumer(50, { ...noAck, num_ack_pending: 2, created: at(41) }, config);
      const { server, followed, find } = await follow(consumer);
      followed.arrived({ sequence: 50, timestampNs: Date.parse(at(50)) * 1e6 } as never);
      Object.assign(server, damage);
      expect((await followed.findStart(await find())).startAt).toEqual({ sequence });
    });
  });
});
