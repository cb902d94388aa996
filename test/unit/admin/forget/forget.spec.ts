import { describe, expect, it } from 'vitest';
import type { ForgetRequest } from '../../../../lib/admin/api/forget.js';
import { forget } from '../../../../lib/admin/forget/forget.js';
import { encodePauses } from '../../../../lib/core/instances/pauses.js';
import type { SubscriptionDetails } from '../../../../lib/core/reports/channel-info.js';
import { createDeadLetterBytes } from '../../../support/dead-letters.js';
import { createForgetFixture, durable, foreign } from '../../../support/forget-fixture.js';
import type { ForgetState } from '../../../support/forget-fixture.js';

type Request = Partial<ForgetRequest>;

const [control, replay, view] = ['orders:control', 'orders:dead.replay', '>@shop'];
const paid = durable('paid');
const deadLetter = createDeadLetterBytes({});
const author = { by: 'ann', at: new Date().toISOString() };
const paused = { [control]: encodePauses([{ subject: 'paid', ...author }]) };
const instance = durable(control, {
  queueGroup: 'orders-0',
  isDurable: false,
  isOffline: false,
  readers: [{ clientId: 'orders-0' }],
});

const createFixture = (state: Partial<ForgetState>) => createForgetFixture({ subscriptions: [paid], ...state });

describe('the selection of forget', () => {
  const renamed = durable('paid', { durableName: 'new' }, { name: 'new' });
  const subjects = ['paid', 'sent'];

  it.each<[string, SubscriptionDetails[], Request, string[]]>([
    ['has all durables of the group on a subject', [paid, renamed], {}, ['paid', 'new']],
    ['has only the named durable', [paid, renamed], { durable: 'new' }, ['new']],
    ['omits a subscription that is not durable', [paid, durable('sent', { isDurable: false })], {}, ['paid']],
    ['omits the replay durable if a durable is named', [paid, durable(replay)], { durable: 'orders' }, ['paid']],
    [
      'has the replay durable if its subject is named too',
      [durable(replay)],
      { durable: 'orders', subject: replay },
      [replay],
    ],
    ['has its own consumer of a view', [durable(view)], {}, [view]],
    [
      "omits a view's consumer that reads for another service",
      [paid, durable(view, {}, { subjects: ['paid', 'billing'] })],
      {},
      ['paid'],
    ],
    ["omits a view's foreign consumer if the service has its own", [paid, foreign(view, ['>'])], {}, ['paid']],
    ["has a view's foreign consumer if no service has its name", [foreign(view, ['>'])], {}, ['orders']],
    [
      'has a foreign consumer of only the named subject',
      [paid, foreign('paid', ['paid'])],
      { subject: 'paid' },
      ['paid', 'orders'],
    ],
    [
      'omits a foreign consumer of more than the named subject',
      [paid, foreign('paid', subjects)],
      { subject: 'paid' },
      ['paid'],
    ],
    ['has a consumer of several subjects once', subjects.map((subject) => foreign(subject, subjects)), {}, ['orders']],
  ])('%s', async (_, subscriptions, request, expected) => {
    const { run, removed } = createFixture({ subscriptions });
    await run(request);
    expect(removed).toEqual(expected);
  });

  it.each([
    ['omits a replay channel that has a dead letter', replay, deadLetter, [replay]],
    ['has a replay channel that has other events', replay, Buffer.from('{}'), []],
    ['has a replay channel whose events have just expired', replay, undefined, []],
    ['has another channel that has a dead letter', 'audit', deadLetter, []],
  ])('%s', async (_, subject, data, keptReplays) => {
    const { run, removed } = createFixture({ subscriptions: [paid, durable(subject)], messages: { [subject]: data } });
    expect(await run()).toMatchObject({ keptReplays });
    expect(removed).toHaveLength(2 - keptReplays.length);
  });

  it('is made only once if there is no confirmation', async () => {
    const { run, read } = createFixture({ subscriptions: [paid, durable(replay)], messages: { [replay]: deadLetter } });
    await run();
    expect(read).toEqual([replay]);
  });

  it("reads neither an empty channel nor another service's replays", async () => {
    const subscriptions = [durable(replay), instance];
    const { run, read } = createFixture({ subscriptions, messages: { 'billing:dead.replay': deadLetter } });
    await run();
    expect(read).toEqual([]);
  });

  it.each<[string, Partial<ForgetState>]>([
    ['has a paused subject if the service has stopped', { messages: paused }],
    ['has a durable if the control messages have just expired', { messages: { [control]: undefined } }],
  ])('%s', async (_, state) => {
    const { run, removed } = createFixture(state);
    await run();
    expect(removed).toEqual(['paid']);
  });
});

describe('forget fails and changes nothing', () => {
  const online = (...readers: object[]) => ({ subscriptions: [durable('paid', { isOffline: false, readers })] });
  const byPattern = { subscriptions: [durable('paid', { pattern: '*' })] };
  const onStan = (clientId?: string) => durable('paid', { clientId, consumer: undefined });

  it.each<[string, Partial<ForgetState>, Request, string]>([
    ['for records without a store', {}, { records: true }, 'needs the option "stores"'],
    ['for the records of a subject', { inboxCount: 1 }, { records: true, subject: 'paid' }, 'cannot be combined'],
    ['for the records of a durable', { inboxCount: 1 }, { records: true, durable: 'orders' }, 'cannot be combined'],
    ['without durables and records', { subscriptions: [], inboxCount: 0 }, { records: true }, 'has no durable;'],
    ['if a stream is down', { unavailable: 'the stream "sent"' }, {}, 'no server that has the stream "sent"'],
    [
      'if only the replay durable is left',
      { subscriptions: [durable(replay)], messages: { [replay]: deadLetter } },
      {},
      'already forgotten',
    ],
    [
      'if only a foreign consumer and the control channel are left',
      { subscriptions: [foreign(view, ['>']), instance] },
      {},
      'is kept',
    ],
    ['for a subject that is read by a pattern', byPattern, { subject: 'paid' }, "--channel '*'"],
    ['if the pattern itself is not listed', byPattern, {}, 'has no durable;'],
    [
      'if two consumers have the name',
      { subscriptions: [paid, foreign('paid', ['paid'])] },
      { durable: 'orders' },
      'name "paid", or run "nats consumer rm shop orders"',
    ],
    [
      'if two durables on STAN have the name',
      { subscriptions: [onStan('orders-0'), onStan()] },
      { durable: 'orders' },
      ': name "orders-0"; nothing',
    ],
    ['if a member is connected', online({ clientId: 'a' }, { clientId: 'b', isOffline: true }), {}, 'connected as a:'],
    ['if a client without an id is connected', online({ clientId: '' }), {}, 'connected as an unknown client'],
    [
      'if the server has paused the consumer',
      { subscriptions: [durable('paid', { pausedUntil: author.at })] },
      {},
      'has paused',
    ],
    [
      'if a running service has paused the subject',
      { subscriptions: [paid, instance], messages: paused },
      {},
      'has paused',
    ],
  ])('%s', async (_, state, request, message) => {
    const { run, removed, deleted } = createFixture(state);
    await expect(run(request)).rejects.toThrow(message);
    expect([...removed, ...deleted]).toEqual([]);
  });
});

describe('forget for a service with other groups', () => {
  const other = { service: 'orders', group: 'mails', subject: 'paid' };

  it('changes nothing, and offers all groups or one', async () => {
    const { run, removed } = createFixture({ target: { others: [other] } });
    await expect(run()).rejects.toThrow(/'orders\/\*', or one of orders\/orders, .*orders\/mails/);
    expect(removed).toEqual([]);
  });

  it.each<[string, object, Request]>([
    ['a group is named', {}, { service: 'orders/orders' }],
    ['a durable is named', {}, { durable: 'orders' }],
    ['the other group is gone', { isAbsent: true }, {}],
    ['the other handler is a broadcast', { isBroadcast: true }, {}],
    ['the other group has only a replay durable', { subject: replay }, {}],
  ])('proceeds if %s', async (_, fields, request) => {
    const { run } = createFixture({ target: { others: [{ ...other, ...fields }] } });
    expect(await run(request)).not.toHaveProperty('warnings');
  });
});

describe('forget with an event store', () => {
  const clash = { subscriptions: [paid, durable('billing')], inboxCount: 1 };
  const handlers = [{ service: 'orders', subject: 'billing' }];

  it('keeps the records if the caller reuses its request object during the call', async () => {
    const { context, deleted } = createFixture({ inboxCount: 1 });
    const request = { service: 'orders', records: false };
    const result = forget(context, request);
    request.records = true;
    await result;
    expect(deleted).toEqual([]);
  });

  it('neither checks nor deletes records unless asked to', async () => {
    const { run, deleted } = createFixture({ ...clash, handlers });
    expect(await run()).not.toHaveProperty('warnings');
    expect(deleted).toEqual([]);
  });

  it('deletes the records of each group, and those of a custom consumer once', async () => {
    const { run, deleted } = createFixture({ inboxCount: 1, target: { groups: ['orders', 'mails'] } });
    await run({ records: true, consumers: ['custom'] });
    expect(deleted).toEqual([
      { service: 'orders', consumers: ['custom'] },
      { service: 'mails', consumers: [] },
    ]);
  });

  it.each([
    ['looks offline, but has a running instance', []],
    ['reads a subject that another group of this service had', [{ group: 'mails', subject: 'billing' }]],
    ['reads another subject than this group had', [{ group: 'orders', subject: 'paid' }]],
  ])('fails if a service with the same group name %s', async (_, history) => {
    const { run } = createFixture({ ...clash, handlers, target: { history } });
    await expect(run({ records: true })).rejects.toThrow('would be deleted too');
  });

  it.each([
    ['group', { service: 'mails', subject: 'billing' }],
    ['subject', { service: 'orders', subject: 'sent' }],
  ])('only warns of a shared group name if the running handler has another %s', async (_, handler) => {
    const { warnings } = await createFixture({ ...clash, handlers: [handler] }).run({ records: true });
    expect(warnings).toEqual([expect.stringContaining('another service reads "billing"')]);
  });

  it.each([
    ['group of another name', durable('billing', { queueGroup: 'billing' })],
    ['replay durable', durable('billing:dead.replay')],
  ])("does not warn of another service's %s", async (_, other) => {
    const { run } = createFixture({ subscriptions: [paid, other], inboxCount: 1 });
    expect(await run({ records: true })).not.toHaveProperty('warnings');
  });
});

describe('forget with dead-letter requests', () => {
  const toRequest = (service: string, subject: string) => ({
    service,
    subject,
    sequence: 1,
    timestampNs: 1,
    ...author,
  });
  const [ofPaid, ofSent, ofBilling] = [
    toRequest('orders', 'paid'),
    toRequest('orders', 'sent'),
    toRequest('billing', 'paid'),
  ];

  it.each([
    ['drops those of the service', {}, [ofBilling]],
    ['drops only those of the named subject', { subject: 'paid' }, [ofSent, ofBilling]],
    ['drops only those of the named durable', { durable: 'orders' }, [ofSent, ofBilling]],
  ])('%s', async (_, request, kept) => {
    const { run, publish } = createFixture({
      subscriptions: [
        paid,
        durable('paid', { queueGroup: 'mails', durableName: 'mails' }),
        durable('sent', { durableName: 'new' }),
      ],
      messages: { [control]: encodePauses([], [ofPaid, ofSent, ofBilling]) },
      target: { groups: ['orders', 'mails'] },
    });
    await run(request);
    expect(publish.mock.calls.map(([, data]) => JSON.parse(data.toString()).deadLetter)).toEqual([kept]);
  });

  it.each([
    ['none is dropped', encodePauses([], [ofBilling])],
    [
      'the control message is of a newer release',
      Buffer.from(JSON.stringify({ version: 2, paused: [], deadLetter: [ofPaid] })),
    ],
  ])('publishes nothing if %s', async (_, data) => {
    const { run, publish } = createFixture({ messages: { [control]: data } });
    await run();
    expect(publish).not.toHaveBeenCalled();
  });
});
