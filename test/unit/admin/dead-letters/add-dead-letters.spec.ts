import { describe, expect, it, vi } from 'vitest';
import { addDeadLetters } from '../../../../lib/admin/dead-letters/add-dead-letters.js';
import { currentUser } from '../../../../lib/admin/shared/context.js';
import { ServiceDirectory } from '../../../../lib/admin/shared/service-directory.js';
import { parseDeadLetterRequests } from '../../../../lib/core/dead-letters/dead-letter-requests.js';
import { encodePauses } from '../../../../lib/core/instances/pauses.js';
import { createMemorySession } from '../../../support/memory-session.js';

const [subject, control, allGroups] = ['paid', 'orders:control', 'orders/*'];
const replay = { subject: 'orders:dead.replay', sequence: 2 };
const acked = { unacked: 0 };
const startedLater = { lastSent: 3, unacked: 1, startedAt: { sequence: 3 } };
const report = (fields = {}) => ({ service: 'orders', subject, sequence: 1, canDeadLetter: true, ...fields });
const firstSequences = (length: number) => Array.from({ length }, (_, index) => index + 1);

/** The service `orders` with the groups `mail` and `orders`, which by default have acked nothing. */
function createService(state = {}) {
  const { instances = [], running = [], events = [], eventCount = 2 } = state;
  const { hasChannels = true, mayCreateChannels = true, hasControl = true } = state;
  const groups = ['mail', 'orders'];
  const { session, store, read, logged } = createMemorySession(
    groups.map((queueGroup) => ({ queueGroup, lastSent: 2, unacked: 2, handledUpTo: 0, ...state[queueGroup] })),
  );
  session.hasChannels = hasChannels;
  for (const sequence of firstSequences(eventCount))
    for (const channel of [subject, replay.subject]) store(channel, Buffer.from(String(sequence)));
  if (hasControl) store(control, encodePauses([]));
  const claims = groups.map((group) => ({ service: 'orders', group, subject, control, source: 'record' }) as const);
  const directory = { read: vi.fn(async () => new ServiceDirectory(claims)) };
  const query = async () => ({ instances, running, events });
  const context = { session, directory, mayCreateChannels, instances: { query } };
  return {
    directory,
    logged,
    add: (request = {}) => addDeadLetters(context, { service: allGroups, subject, sequences: [1], ...request }),
    readRequests: () => parseDeadLetterRequests(read(control).at(-1)!.data),
  };
}

describe('adding dead letters', () => {
  it('stores one request per group and event, even if a sequence is repeated', async () => {
    const { add, readRequests, logged } = createService();
    expect(await add({ sequences: [2, 2] })).toEqual({ done: 1, remaining: 0, warnings: [] });
    const request = { subject, sequence: 2, timestampNs: 2e6, by: currentUser(), at: expect.any(String) };
    expect(readRequests()).toEqual(['mail', 'orders'].map((service) => ({ service, ...request })));
    expect(logged).toEqual(['mail', 'orders'].map((group) => `group "${group}": will dead-letter 1 event`));
  });

  const [mail, orders] = ['mail', 'orders'].map((service) => ({ service, subject, sequence: 1 }));
  const parked = report({ isParked: true });

  it.each([
    ['omits a group that has acked the event', { mail: acked }, [orders]],
    ['includes a group that runs it as a parked event', { mail: acked, orders: acked, events: [parked] }, [orders]],
    ['ignores another parked event', { orders: acked, events: [{ ...parked, sequence: 2 }] }, [mail]],
    ['names the running replay, not the original', { orders: acked, running: [report({ replay })] }, [mail, replay]],
    ['ignores an invalid subject', { running: [report({ replay: { ...replay, subject: 'a b' } })] }, [mail, orders]],
    ['includes all groups without monitoring', { mail: acked, hasChannels: false }, [mail, orders]],
  ])('%s', async (_title, state, requests) => {
    const { add, readRequests } = createService(state);
    await add();
    expect(readRequests()).toMatchObject(requests);
  });

  it.each([
    ['more than 1000 events', {}, 1_001, 'takes at most 1000 events at a time, got 1001'],
    ['more than 1000 requests', { eventCount: 501 }, 501, 'need 1002 requests'],
    ['an event that all groups have acked', { mail: acked, orders: acked }, 1, 'has already acked paid #1'],
    ['a handler without dead letters', { events: [report({ canDeadLetter: false })] }, 1, 'has no option deadLetter'],
    ['a call that might create a channel', { hasChannels: false, mayCreateChannels: false }, 1, 'no monitoring'],
  ])('rejects %s, and stores nothing', async (_title, state, count, message) => {
    const { add, readRequests } = createService(state);
    await expect(add({ sequences: firstSequences(count) })).rejects.toThrow(message);
    expect(readRequests()).toEqual([]);
  });

  it('accepts an empty control channel only if an instance uses it', async () => {
    const addWith = (used: string) =>
      createService({ hasChannels: false, hasControl: false, instances: [{ services: [], control: used }] }).add();
    expect(await addWith(control)).toMatchObject({ done: 1 });
    await expect(addWith('billing:control')).rejects.toThrow('has no control channel');
  });

  it.each([
    [true, { services: ['billing'] }, {}],
    [false, { services: ['orders'] }, {}],
    [false, { services: ['mail'], owner: 'orders' }, {}],
    [true, { services: ['orders'] }, { control }],
  ])('reads the directory with mayCreateChannel %s for %j and %j', async (mayCreateChannel, instance, request) => {
    const { add, directory } = createService({ instances: [instance] });
    await add({ service: 'orders', ...request });
    expect(directory.read).toHaveBeenCalledWith(expect.objectContaining({ mayCreateChannel }));
  });

  const foreign = [report({ service: 'billing', canDeadLetter: false })];
  const late = { mail: startedLater, orders: startedLater };

  it.each([
    ['warns once of an event that runs twice', { running: [report(), report({ service: 'mail' })] }, ['is running']],
    ["ignores other services' reports", { running: foreign, events: foreign }, []],
    ['warns once of an event that is older than the groups', late, ['seems to have started after paid #1']],
    ['does not call a failing event too old', { ...late, events: [report()] }, []],
    ['does not call a replay too old', { mail: acked, orders: acked, running: [report({ replay })] }, ['is running']],
    ['does not call an event too old without monitoring', { hasChannels: false }, []],
  ])('%s', async (_title, state, texts) => {
    const { warnings } = await createService(state).add();
    expect(warnings).toEqual(texts.map((text) => expect.stringContaining(text)));
  });

  it('names the unaffected groups only if the name could be taken for the whole service', async () => {
    const { add } = createService();
    expect((await add({ service: 'orders' })).warnings).toEqual([expect.stringMatching(/also read by "orders.mail"/)]);
    expect((await add({ service: 'mail' })).warnings).toEqual([]);
  });

  it('does not name the groups of another service on the same control channel if a whole service is meant', async () => {
    const { add, directory } = createService();
    const claim = (service: string, group: string) => ({ service, group, subject, control, source: 'record' }) as const;
    directory.read.mockResolvedValue(new ServiceDirectory([claim('orders', 'mail'), claim('billing', 'billing')]));
    expect((await add({ service: 'orders' })).warnings).toEqual([]);
  });
});
