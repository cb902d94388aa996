// @module-tag slow
import { expect, it } from 'vitest';
import { examine } from '../../../../lib/admin/doctor/rules.js';

const dayMs = 86_400_000;
const later = { name: 'later', maxAgeMs: 0, replicas: undefined, isInMemory: false, count: 2, oldestMs: 3 * dayMs };

function channel(subject: string, limits = {}, more = {}) {
  const all = { maxEvents: 0, maxBytes: 0, maxAgeMs: 0, ...limits };
  return {
    subject,
    stream: subject.replace(/\W+/g, '_'),
    events: 1,
    bytes: 1,
    subscriptions: [],
    limits: all,
    ...more,
  };
}

function find(wanted: string, state: object) {
  const snapshot = { channels: [], unavailable: [], deadLetters: new Map(), pauses: new Map(), ...state };
  return examine(snapshot).filter(({ rule }) => rule === wanted);
}

it('reports an age limit on each own stream that it harms, with the command that fixes it', () => {
  const subjects = ['a:dead', 'a:dead.replay', 'a:control', 'a:cron-schedules', 'a:waiting.>', 'orders'];
  const channels = [
    ...subjects.map((subject) => channel(subject, { maxAgeMs: dayMs })),
    channel('b:waiting.>', { maxAgeMs: 60 * dayMs }),
  ];
  const found = find('forgets-too-early', { channels, delayedStream: { ...later, maxAgeMs: dayMs } });
  expect(found.map(({ remedy }) => remedy.split('nats stream edit ')[1])).toEqual([
    'later --max-age=0s',
    'a_dead --max-age=0s',
    'a_control --max-age=0s',
    'a_cron_schedules --max-age=0s',
    'a_waiting_ --max-age=5184000s',
  ]);
  expect(found[0]?.finding).toMatch(/a server restart deletes .*; it has 2 delayed events, up to 3d old$/);
});

it('says what the loss of an own stream with one replica costs', () => {
  const channels = [channel('a:waiting.>', {}, { replicas: 1 })];
  expect(find('single-replica', { channels, delayedStream: { ...later, replicas: 1 } })).toMatchObject([
    { remedy: expect.stringContaining('handlers with perSecond stop') },
    {
      remedy: expect.stringMatching(
        /delayed events are neither.*nats stream edit later --replicas 3; .*step-down later/,
      ),
    },
  ]);
});

it('advises 2.15 before more replicas, and a step-down only for a stream with delayed events', () => {
  const channels = [channel('a', {}, { replicas: 1 }), channel('b', {}, { replicas: 1, hasDelayedEvents: true })];
  const found = find('single-replica', { channels });
  const texts = found.flatMap(({ remedy, advice = '' }) => [remedy, advice]);
  expect(texts.map((text) => /step-down b|a new leader/.test(text))).toEqual([false, false, true, true]);
  for (const text of [...texts, find('away', { unavailable: ['the stream "a"'] })[0]?.remedy])
    expect(text).toContain('before 2.15, first upgrade all servers');
});

it('advises neither a limit on an own stream nor a restart before the repair, when storage is full', () => {
  const channels = [channel('a:dead', {}, { bytes: 9 }), channel('a:dead.replay'), channel('orders')];
  const getRemedy = (delayedStream) =>
    find('storage-full', { channels, delayedStream, storage: { full: ['a'] } })[0]?.remedy;
  expect(getRemedy(later)).toMatch(/refused: raise the limit.*the largest, "orders"\. .*deletes the oldest events/);
  expect(getRemedy({ ...later, maxAgeMs: dayMs })).toMatch(
    /first remove the max_age of "later".*; then raise the limit/,
  );
});

it('says what is deleted if a memory stream is recreated', () => {
  expect(find('memory-stream', { channels: [channel('orders', {}, { isInMemory: true })] })).toMatchObject([
    { remedy: expect.stringMatching(/deletes its messages and the positions/) },
  ]);
});

it('says that a nearly full waiting stream rejects new records', () => {
  const channels = [channel('a:waiting.>', { maxBytes: 10 }, { bytes: 8 })];
  expect(find('channel-near-limit', { channels })).toMatchObject([
    { remedy: 'new retry records are rejected: raise the limit' },
  ]);
});
