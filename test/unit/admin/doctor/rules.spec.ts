// @module-tag slow
import { describe, expect, it } from 'vitest';
import { examine } from '../../../../lib/admin/doctor/rules.js';
import { toKey } from '../../../../lib/admin/doctor/snapshot.js';
import { ServiceDirectory } from '../../../../lib/admin/shared/service-directory.js';

const healthy = { state: 'STANDALONE', storeType: 'FILE', channels: 1, maxChannels: 100, open_fds: 10, max_fds: 1_000 };
const rulesFor = (server) =>
  examine({
    server: { ...healthy, ...server },
    channels: [],
    unavailable: [],
    deadLetters: new Map(),
    pauses: new Map(),
  }).map(({ rule }) => rule);

describe('doctor findings about the server', () => {
  it.each([
    ['few free file descriptors', { open_fds: 900 }, { open_fds: 899 }, 'few-files-left'],
    ['a cluster follower', { role: 'Follower' }, { role: 'Leader' }, 'not-the-leader'],
    ['a cluster without a leader', { role: 'Candidate' }, { role: 'Leader' }, 'not-the-leader'],
  ])('reports %s, but not a similar healthy state', (_what, sick, near, rule) => {
    expect(rulesFor(sick)).toEqual([rule]);
    expect(rulesFor(near)).toEqual([]);
  });
});

it('says which setting to change without a command or a flag, for the dashboard', () => {
  const limits = { maxEvents: 1, maxBytes: 0, maxAgeMs: 1 };
  const channel = { subject: 'a:control', events: 1, bytes: 1, subscriptions: [], limits, replicas: 1 };
  const state = { channels: [channel], unavailable: [], deadLetters: new Map(), pauses: new Map() };
  const server = {
    ...healthy,
    state: 'FT_STANDBY',
    role: 'Follower',
    storeType: 'MEMORY',
    channels: 99,
    open_fds: 999,
  };
  const found = [...examine({ ...state, server }), ...examine({ ...state, storage: { full: ['a'], unchecked: 'b' } })];
  expect(new Set(found.map(({ rule }) => rule)).size).toBe(10);
  for (const { finding, remedy, advice = remedy } of found)
    expect(`${finding} ${advice}`).not.toMatch(/[ (]--?[a-z]|nats stream|nestjs-stan/);
});

it('lists the worst findings of a rule first', () => {
  const deadLetters = new Map([
    ['a:dead', 1],
    ['b:dead', 9],
    ['c:dead', 4],
  ]);
  const found = examine({ server: healthy, channels: [], unavailable: [], deadLetters, pauses: new Map() });
  expect(found.map(({ subject }) => subject)).toEqual(['b:dead', 'c:dead', 'a:dead']);
});

it('suggests commands that connect to the same server', () => {
  const state = { channels: [], unavailable: [], deadLetters: new Map([['-dead', 1]]), pauses: new Map() };
  const [found] = examine({ ...state, typedFlags: ['--driver jetstream'] });
  expect(found?.remedy).toBe('nestjs-stan dead-letters list --subject=-dead --driver jetstream');
});

it('hides the secrets in the URLs that a finding quotes, and keeps the flags of its command', () => {
  const error = 'POST https://app:hunter2@partner/hook and /cb?token=hunter2';
  const event = { service: 'hooks', subject: 'due', sequence: 1, deliveries: 1, canDeadLetter: true, error };
  const state = { channels: [], unavailable: [], deadLetters: new Map(), pauses: new Map() };
  const [found] = examine({ ...state, failing: [event], typedFlags: ["--servers 'nats://***@nats'"] });
  expect(found?.finding).toContain('(POST https://app:[redacted]@partner/hook and /cb?token=[redacted])');
  expect(found?.remedy).toContain("--servers 'nats://***@nats'");
});

it('reports that losses cannot be detected on a shared stream with limits', () => {
  const noLimits = { maxEvents: 0, maxBytes: 0, maxAgeMs: 0 };
  const reader = { isDurable: true, isOffline: false, total: 0, behind: 0, lost: 0, readers: [] };
  const channel = {
    subject: 'orders.de',
    events: 0,
    bytes: 0,
    firstSequence: 1,
    lastSequence: 0,
    subscriptions: [reader],
  };
  const findRules = (state) =>
    examine({
      channels: [{ ...channel, ...state }] as never,
      unavailable: [],
      deadLetters: new Map<string, number>(),
      pauses: new Map(),
    }).map(({ severity, rule }) => `${severity} ${rule}`);
  expect(findRules({ isShared: true, limits: { ...noLimits, maxAgeMs: 1_000 } })).toEqual(['info loss-unknown']);
  expect(findRules({ isShared: true, limits: noLimits })).toEqual(['info no-limits']);
  expect(findRules({ limits: { ...noLimits, maxAgeMs: 1_000 } })).toEqual([]);
});

it('reports unlimited JetStream streams in one note, except those that must keep everything', () => {
  const noLimits = { maxEvents: 0, maxBytes: 0, maxAgeMs: 0 };
  const channel = { events: 1, bytes: 1, firstSequence: 1, lastSequence: 1, subscriptions: [], limits: noLimits };
  const channels = [
    ...['orders', 'orders:control', 'orders:dead'].map((subject) => ({ ...channel, subject })),
    ...['new:dead', 'new:dead.replay', 'newer:dead.replay'].map((subject) => ({ ...channel, subject })),
    { ...channel, subject: 'tickets', bytesPerDay: 2_500_000 },
    { ...channel, subject: 'limited', limits: { ...noLimits, maxAgeMs: 1 } },
  ];
  const state = { channels, unavailable: [], deadLetters: new Map([['orders:dead', 0]]), pauses: new Map() };
  expect(examine(state)).toMatchObject([
    {
      severity: 'info',
      rule: 'no-limits',
      subject: 'tickets',
      finding: 'its stream keeps every event, and grows by 2.5 MB a day; 1 more stream has no limits',
    },
  ]);
  expect(examine({ ...state, server: healthy })).toEqual([]);
});

it('does not report a missing outbox heartbeat if the heartbeats cannot be read', () => {
  const stats = { service: 'orders', waiting: 1, refused: 0, later: 0, oldestMs: 0, error: undefined };
  const state = { channels: [], unavailable: [], deadLetters: new Map(), pauses: new Map() };
  expect(examine({ ...state, outboxes: [stats] })).toMatchObject([{ rule: 'outbox-relay-unknown' }]);
  expect(examine({ ...state, outboxes: [{ ...stats, relay: 'unreadable' }] })).toEqual([]);
});

describe('doctor findings about named services', () => {
  const noLimits = { maxEvents: 0, maxBytes: 0, maxAgeMs: 0 };
  const channel = (subject, clientIds = [], more = {}) => ({
    subject,
    events: 1,
    bytes: 1,
    firstSequence: 1,
    lastSequence: 1,
    limits: noLimits,
    subscriptions: clientIds.length === 0 ? [] : [group(clientIds)],
    ...more,
  });
  const group = (clientIds) => ({
    subject: '',
    queueGroup: 'orders',
    durableName: 'orders',
    members: 2,
    isOffline: false,
    isDurable: true,
    behind: 0,
    unacked: 0,
    total: 0,
    lost: 0,
    lastSent: 1,
    isStalled: false,
    readers: clientIds.map((clientId) => ({ clientId, isOffline: false, maxInFlight: 64, ackWaitMs: 30_000 })),
  });
  const find = (channels, deadLetters = new Map()) =>
    examine({ server: healthy, channels, unavailable: [], deadLetters, pauses: new Map() });

  it('detects two services with the same name by their subjects', () => {
    const found = find([channel('tickets', ['a', 'b']), channel('payments', ['a']), channel('mails', ['b'])]);
    expect(found).toMatchObject([{ rule: 'one-name-for-two', service: 'orders' }]);
    expect(found[0].finding).toContain('tickets, payments; tickets, mails');
    // The next release of a service adds a handler.
    expect(find([channel('tickets', ['a', 'b']), channel('payments', ['a'])])).toEqual([]);
  });

  it('reports pauses and dead letters that the server will drop', () => {
    const old = { limits: { ...noLimits, maxAgeMs: 1_000 } };
    const channels = [
      channel('orders:control', [], { maxIdleMs: 1_000 }),
      channel('orders:dead', [], old),
      channel('tickets', [], old),
    ];
    const found = find(channels, new Map([['orders:dead', 0]]));
    expect(found).toMatchObject([
      { rule: 'forgets-too-early', subject: 'orders:control', finding: expect.stringContaining('pauses') },
      { rule: 'forgets-too-early', subject: 'orders:dead', finding: expect.stringContaining('dead letters') },
    ]);
  });
});

describe('findings about a service', () => {
  const limits = { maxEvents: 0, maxBytes: 0, maxAgeMs: 1 };
  const subscription = (queueGroup, more = {}) => ({
    subject: 'paid',
    queueGroup,
    isDurable: true,
    isOffline: false,
    readers: [],
    total: 1,
    behind: 0,
    unacked: 1,
    lost: 0,
    lastSent: 1,
    ...more,
  });
  const channel = (subscriptions, more = {}) => ({
    subject: 'paid',
    events: 1,
    bytes: 1,
    limits,
    subscriptions,
    ...more,
  });
  const find = (channels, more = {}) =>
    examine({ channels, unavailable: [], deadLetters: new Map(), pauses: new Map(), ...more });

  it.each([
    ['shipping-labels', 'offline'],
    ['ship', 'offline'],
    ['shipping-v2', 'renamed'],
  ])('if %s reads the subject, an offline "shipping" is %s', (other, rule) => {
    const subscriptions = [subscription('shipping', { isOffline: true }), subscription(other)];
    expect(find([channel(subscriptions)])).toMatchObject([{ rule }]);
  });

  it('suggest forgetting only the offline group of a service with several', () => {
    const claim = { service: 'shipping', subject: 'paid', control: 'shipping:control', source: 'record' } as const;
    const directory = new ServiceDirectory(['shipping', 'labels'].map((group) => ({ ...claim, group })));
    const channels = [channel([subscription('shipping', { isOffline: true, durableName: 'shipping' })])];
    const [found] = examine({ channels, directory, unavailable: [], deadLetters: new Map(), pauses: new Map() });
    expect(found?.remedy).toMatch(/nestjs-stan forget shipping\/shipping$/);
  });

  it('suggest forgetting only the channel of a service that still reads others', () => {
    const other = channel([subscription('shipping')], { subject: 'placed' });
    const [{ remedy }] = find([
      channel([subscription('shipping', { isOffline: true, durableName: 'shipping' })]),
      other,
    ]);
    expect(remedy).toMatch(/nestjs-stan forget shipping --channel paid --durable shipping$/);
  });

  it('name the offline instance if others with their own durables still run, and forget only its durable', () => {
    const instance = (clientId, isOffline) => subscription(undefined, { durableName: 'cache', clientId, isOffline });
    const [{ remedy }] = find([channel([instance('cache-0', false), instance('cache-1', true)])]);
    expect(remedy).toMatch(/start the instance "cache-1", .*forget cache --channel paid --durable cache-1$/);
  });

  it.each([
    [{ forMs: 119_000 }, 1, []],
    [{ forMs: 120_000, isStalled: true }, 1, ['info retrying']],
    [{ forMs: 90_000, isStalled: true }, 2, ['error stalled']],
    [{ state: 'hanging' }, 1, ['warning hanging']],
    [{ state: 'hanging', isStalled: true }, 1, ['error stalled']],
  ])('for a reported event %o among %d are %o', (report, total, expected) => {
    const failing = [{ service: 'mail', subject: 'paid', sequence: 1, deliveries: 2, error: 'no', ...report }];
    const found = find([channel([subscription('mail', { total })])], { failing });
    expect(found.map(({ severity, rule }) => `${severity} ${rule}`)).toEqual(expected);
  });

  it('name an event once, although several rules apply to it', () => {
    const event = { service: 'mail', subject: 'paid', sequence: 1, deliveries: 2, maxDeliveries: 2, isStalled: true };
    const found = find([channel([subscription('mail', { total: 2 })])], { failing: [event] });
    expect(found).toMatchObject([{ rule: 'stalled', event: { subject: 'paid', sequence: 1 } }]);
  });

  it.each([
    [-1_000, 'warning schedule-missed'],
    [60_000, 'info stopped'],
  ])('for a stopped job that is due in %d ms are "%s"', (dueInMs, expected) => {
    const job = subscription('reports', { isOffline: true, total: 0 });
    const schedules = new Map([[toKey(job), { nextDueAt: new Date(Date.now() + dueInMs).toISOString() }]]);
    expect(find([channel([job])], { schedules }).map(({ severity, rule }) => `${severity} ${rule}`)).toEqual([
      expected,
    ]);
  });

  it('include a problem of several instances once, with advice that has no command', () => {
    const instances = [3, 4].map((count) => {
      const problem = {
        cause: `the broker refuses ${count} events`,
        remedy: 'find out why',
        command: 'nestjs-stan outbox list',
      };
      return { clientId: `mail-${count}`, services: ['mail'], problems: [{ kind: 'outbox', ...problem }] };
    });
    expect(find([], { instances })).toMatchObject([
      {
        finding: 'the broker refuses 3 events',
        remedy: 'find out why with nestjs-stan outbox list',
        advice: 'find out why',
      },
    ]);
  });

  it('include a handler that hangs on an event that is already acked, as a parked one is', () => {
    const failing = [
      { service: 'mail', subject: 'paid', sequence: 1, deliveries: 1, error: '', state: 'hanging', isStalled: true },
    ];
    const found = find([channel([subscription('mail', { lastSent: 2, unacked: 0 })])], { failing });
    expect(found).toMatchObject([{ severity: 'warning', rule: 'hanging' }]);
  });

  it('note a memory stream, and a single replica in a cluster', () => {
    expect(find([channel([], { isInMemory: true, replicas: 1 })])).toMatchObject([
      { severity: 'info', rule: 'memory-stream' },
      { severity: 'info', rule: 'single-replica' },
    ]);
    expect(find([channel([], { replicas: 3 })])).toEqual([]);
  });

  it('name the oldest missing versions of each stream, and a parked event that fails', () => {
    const gap = { consumer: 'orders', stream: 'ticket', key: 'a', expected: 1, version: 3, parked: 1, ageMs: 600_000 };
    const parked = [gap, { ...gap, key: 'b' }, { ...gap, key: 'c', version: 1, attempts: 2, lastError: 'no seat' }];
    expect(find([], { parked })).toMatchObject([
      {
        finding:
          'versions 1 to 2 of ticket a have been missing for 10m, with 1 event parked behind them; the same for at least 1 other key',
        remedy: expect.stringContaining('"key":"a","upTo":2}'),
      },
      { rule: 'parked-failing', finding: 'parked version 1 of ticket c has failed 2 times (no seat)' },
    ]);
    expect(find([], { parked: [{ ...gap, expected: 2 }] })).toMatchObject([
      { finding: 'version 2 of ticket a has been missing for 10m, with 1 event parked behind it' },
    ]);
  });

  it('report a parked event in a backoff as a note', () => {
    const entity = { consumer: 'orders', subject: 'ticket.a', stream: 'ticket', key: 'a', expected: 1, version: 1 };
    const parked = [{ ...entity, attempts: 1, parked: 1, ageMs: 600_000 }];
    const timings = [{ service: 'orders', subject: 'ticket.*', timing: { backoffMs: [3_600_000] } }];
    const instances = [{ services: ['orders'], timings }];
    expect(find([], { parked, instances })).toMatchObject([{ severity: 'info', rule: 'retrying' }]);
  });
});
