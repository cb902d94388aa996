import { once } from 'node:events';
import { MessagePattern } from '@nestjs/microservices';
import type { StanContext } from 'nestjs-stan';
import {
  durableQueue,
  NonRetriableException,
  RetryLaterException,
  ServerStan,
  StanCron,
  StanHealthIndicator,
} from 'nestjs-stan';
import { firstValueFrom, skip, filter } from 'rxjs';
import { ok, rejects } from 'node:assert/strict';
import type { BrokerRow } from '../brokers.js';
import { eventually } from '../wait.js';
import type { GrowthService, Handler, Order } from './service.js';
import { filler, serviceName as service } from './service.js';

/** Each row has a handler and a subject of its own. `id` is unique. */
type Step = (shop: GrowthService, subject: string, id: number) => Promise<unknown>;

/** Something that a process does again and again. */
export interface Row extends Handler {
  readonly name: string;
  readonly n: number;
  readonly parallel?: number;
  readonly isRoute?: boolean;
  readonly only?: BrokerRow['name'];
  /** The objects that each run adds by design, for an event that still waits or up to a limit that the row does not reach. */
  readonly keeps?: number;
  readonly keepsTimer?: boolean;
  readonly prepare?: Step;
  readonly run: Step;
}

const hourMs = 3_600_000;
const timeout = { timeoutMs: 60_000 };

const deliver = (shop: GrowthService, subject: string, id: number) => shop.deliver(subject, id);
const deliverTwice: Step = (shop, subject, id) => shop.deliver(subject, id, 2);
const getId = ({ id }: Order): number => id;
const hang = (_order: Order, context: StanContext) => once(context.signal, 'abort').then(fail);

function fail(): never {
  throw new Error('status 503');
}

function reject(): never {
  throw new NonRetriableException('no such product');
}

function failOnce(createError: () => Error): Required<Pick<Row, 'handle' | 'run'>> {
  const failed = new Set<number>();
  const handle = ({ id }: Order): void => {
    if (failed.delete(id)) return;
    failed.add(id);
    throw createError();
  };
  return { handle, run: deliverTwice };
}

/** Resolves with the sequence of the new dead letter. */
async function addDeadLetter(shop: GrowthService, subject: string, id: number): Promise<number> {
  await shop.deliver(subject, id);
  return eventually(
    async () => (await shop.admin.deadLetters.list({ service, limit: 1 })).items[0]?.sequence ?? false,
    timeout,
  );
}

async function park(shop: GrowthService, subject: string, id: number): Promise<void> {
  await shop.client.emitAsync(subject, { id, version: 1, filler });
  await eventually(async () => (await shop.admin.parked.list()).items.some(({ key }) => key === String(id)), timeout);
}

async function addRetry(shop: GrowthService, subject: string, id: number): Promise<number> {
  const sequence = await shop.deliver(subject, id);
  await eventually(
    async () => (await shop.admin.retries.list({ service })).items.some((item) => item.sequence === sequence),
    timeout,
  );
  return sequence;
}

async function addLongRun(shop: GrowthService, subject: string, id: number): Promise<number> {
  const sequence = await shop.deliver(subject, id);
  await eventually(
    async () => (await shop.admin.running.list()).items.some((item) => item.sequence === sequence),
    timeout,
  );
  return sequence;
}

const addDelayed: Step = (shop, subject, id) => shop.addToOutbox(subject, id, { delayMs: hourMs });
const send: Step = (shop, subject, id) => firstValueFrom(shop.client.send(subject, { id, filler }));

/** The duplicate filter has one array for 32 sequences, and stops at 200,000 events. */
const events = { n: 20, parallel: 20, keeps: 1 / 32, run: deliver };
const requests = { n: 20, parallel: 10, decorator: (subject: string) => MessagePattern(subject) };
const redelivered = { ackWaitMs: 1_000, retry: false } as const;
const backoff = { only: 'jetstream', options: { backoffMs: [hourMs], retry: false } } as const;
const versioned = {
  options: { version: { stream: 'order', key: getId, version: ({ version = 0 }: Order) => version, waitMs: 0 } },
};
const yearlyJob = { decorator: (subject: string) => StanCron(subject, '0 0 1 1 *') };
const withDeadLetter = { handle: reject, prepare: addDeadLetter };
/** A handler has a record, without the payload, of up to 10,000 failed events. */
const failureRecord = 8;
/** Each of the two admins indexes up to 500,000 dead letters, and a service remembers the latest requests for one. */
const indexed = { keeps: 5 };

const serviceRows: Row[] = [
  { name: 'delivery', ...events },
  {
    name: 'delivery with a manual ack',
    ...events,
    options: { ackMode: 'manual' },
    handle: (_order, context) => context.ack(),
  },
  { name: 'delivery in a lane', ...events, options: { lane: getId, singleActive: false } },
  { name: 'delivery with an inbox', ...events, options: { inbox: { id: getId } } },
  { name: 'delivery with a rate limit', ...events, only: 'jetstream', options: { rateLimit: { perSecond: 500 } } },
  { name: 'delivery with perKey', ...events, only: 'jetstream', options: { perKey: { key: getId, concurrency: 1 } } },
  {
    name: 'parked event',
    ...events,
    ...versioned,
    parallel: 4,
    run: (shop, subject, id) => park(shop, subject, id).then(() => shop.deliver(subject, id, 2)),
  },
  { name: 'retry', ...events, options: { retry: { delayMs: 1 } }, ...failOnce(() => new Error('status 503')) },
  { name: 'redelivery', ...events, options: redelivered, ...failOnce(() => new Error('status 503')) },
  { name: 'deferred event', ...events, options: redelivered, ...failOnce(() => new RetryLaterException(50)) },
  { name: 'waiting event', ...events, ...backoff, handle: fail, keeps: failureRecord },
  {
    name: 'waiting event in a lane',
    ...events,
    only: 'jetstream',
    options: { lane: getId, singleActive: false },
    handle: () => Promise.reject(new RetryLaterException(hourMs)),
    // A blocked lane has a timer until its event returns.
    keeps: failureRecord + 5,
    keepsTimer: true,
  },
  {
    name: 'timeout',
    ...events,
    options: { timeoutMs: 100, retry: false, maxDeliveries: 1, sparesOutages: false },
    handle: hang,
  },
  { name: 'dead letter', ...events, handle: reject },
  {
    name: 'undecodable event',
    ...events,
    options: { inbox: { id: getId } },
    run: (shop, subject, id) => shop.client.emitAsync(subject, { filler }).then(() => shop.deliver(subject, id)),
  },
  {
    name: 'publish',
    n: 20,
    parallel: 20,
    run: (shop, _subject, id) => shop.client.emitAsync('unread', filler, { id: String(id) }),
  },
  {
    name: 'rejected publish',
    n: 10,
    run: (shop, subject) => rejects(shop.client.emitAsync(subject, filler.repeat(60))),
  },
  {
    name: 'delayed publish',
    ...events,
    only: 'jetstream',
    run: (shop, subject, id) =>
      Promise.all([shop.nextRun(subject, id), shop.client.emitAsync(subject, { id, filler }, { delayMs: 500 })]),
  },
  { name: 'request', ...requests, handle: getId, run: send },
  { name: 'failed request', ...requests, handle: fail, run: (shop, subject, id) => rejects(send(shop, subject, id)) },
  {
    name: 'relay round',
    ...events,
    n: 10,
    parallel: 2,
    run: (shop, subject, id) => Promise.all([shop.nextRun(subject, id), shop.addToOutbox(subject, id)]),
  },
  {
    name: 'cron run',
    n: 2,
    decorator: (subject) => StanCron(subject, '* * * * * *'),
    run: (shop, subject) => shop.nextRun(subject),
  },
  {
    name: 'reconnect',
    n: 2,
    async run(shop, subject, id) {
      const restored = [shop.server, shop.client].map(({ status }) =>
        firstValueFrom(
          status.pipe(
            skip(1),
            filter((next) => next === 'connected'),
          ),
        ),
      );
      shop.proxy.cut();
      await Promise.all(restored);
      await shop.deliver(subject, id);
    },
  },
  {
    name: 'pause',
    n: 3,
    async run(shop, subject, id) {
      await shop.server.pause({ subject });
      await shop.server.resume({ subject });
      await shop.deliver(subject, id);
    },
  },
  { name: 'health probe', n: 10, run: (shop) => shop.app.get(StanHealthIndicator).check() },
  { name: 'scrape', n: 5, prepare: deliver, run: (shop) => shop.registry.metrics() },
];

function get(route: string, query = '', more: Partial<Row> = {}): Row {
  const run: Step = async (shop, subject) => {
    await shop.request(`${route}?${query.replace('SUBJECT', subject)}`);
    // An action clears the results that the dashboard shares for five seconds.
    await shop.request('api/outbox/retry', { service });
  };
  return { name: `GET /${route}`, isRoute: true, n: 2, prepare: deliver, run, ...more };
}

/** @param arrange - creates something to act on, and returns the body of the request */
function post(
  route: string,
  arrange: (...args: Parameters<Step>) => object | Promise<object>,
  more: Partial<Row> = {},
): Row {
  const run: Step = async (shop, subject, id) =>
    shop.request(route, { service, ...(await arrange(shop, subject, id)) });
  return { name: `POST /${route}`, isRoute: true, n: 2, run, ...more };
}

const queue = `service=${service}`;
const selectDeadLetter = async (...args: Parameters<Step>) => ({ sequences: [await addDeadLetter(...args)] });
const selectRetry = async (shop: GrowthService, subject: string, id: number) => ({
  subject,
  sequences: [await addRetry(shop, subject, id)],
});

/** Each route of the API calls one method of `StanAdmin`. */
const routeRows: Row[] = [
  ...['', 'app.js', 'app.css', 'api/info', 'api/overview', 'api/redeliveries', 'api/running', 'api/throughput'].map(
    (route) => get(route),
  ),
  get('api/dead-letters', queue, withDeadLetter),
  get('api/dead-letters/groups', queue, withDeadLetter),
  get('api/dead-letters/entry', `${queue}&sequence=1`, withDeadLetter),
  get('api/dead-letters/outcome', `${queue}&last=1`, {
    handle: reject,
    prepare: async (shop, subject, id) =>
      shop.admin.deadLetters.replay({ service, ...(await selectDeadLetter(shop, subject, id)) }),
  }),
  get('api/events', 'subject=SUBJECT&order=newest'),
  get('api/search', 'where=version%3D0'),
  get('api/outbox', '', { prepare: addDelayed }),
  get('api/delayed', '', { prepare: addDelayed }),
  get('api/parked', '', { ...versioned, prepare: park }),
  get('api/retries', queue, { ...backoff, handle: fail, prepare: addRetry }),
  get('api/retries/groups', queue, { ...backoff, handle: fail, prepare: addRetry }),
  get('api/schedules', '', yearlyJob),
  post('api/dead-letters/replay', selectDeadLetter, {
    ...indexed,
    handle: failOnce(() => new NonRetriableException('no such product')).handle,
  }),
  post('api/dead-letters/drop', selectDeadLetter, { ...indexed, handle: reject }),
  post(
    'api/dead-letters/add',
    async (shop, subject, id) => ({ subject, sequences: [await shop.deliver(subject, id)] }),
    { ...indexed, handle: hang },
  ),
  post(
    'api/running/cancel',
    async (shop, subject, id) => ({ subject, sequence: await addLongRun(shop, subject, id) }),
    {
      ...indexed,
      handle: hang,
    },
  ),
  post('api/pause', (shop, subject) => shop.server.resume({ subject }).then(() => ({ subject }))),
  post('api/resume', (shop, subject) => shop.server.pause({ subject }).then(() => ({ subject }))),
  post('api/forget', async ({ broker: { url, clusterId, driver } }, subject) => {
    const retired = new ServerStan({
      servers: url,
      clusterId,
      clientId: 'retired',
      subscription: durableQueue('retired'),
      ...(driver && { driver }),
    });
    retired.addHandler(subject, () => Promise.resolve(), true);
    await retired.listen((error) => ok(!error));
    await retired.close();
    return { service: 'retired', subject };
  }),
  post('api/schedules/run', (_shop, subject) => ({ subject }), yearlyJob),
  post('api/schedules/cancel', (shop, subject, id) =>
    shop.addToOutbox(subject, id, { cron: '0 0 29 2 *' }).then(() => ({ subject, id: String(id) })),
  ),
  post('api/outbox/retry', (_shop, subject) => ({ subject }), { prepare: addDelayed }),
  post('api/outbox/discard', (shop, subject, id) =>
    addDelayed(shop, subject, id).then(() => ({ subject, id: String(id) })),
  ),
  post('api/retries/retry', selectRetry, {
    ...backoff,
    handle: (_order, context) => context.isRedelivered() || fail(),
  }),
  post('api/retries/dead-letter', selectRetry, { ...backoff, handle: fail }),
  post('api/parked/retry', () => ({ stream: 'order', key: '0' }), {
    ...versioned,
    prepare: (shop, subject) => park(shop, subject, 0),
  }),
  post(
    'api/parked/skip',
    (shop, subject, id) =>
      park(shop, subject, id).then(() => ({ stream: 'order', key: String(id), upTo: 1, ifParked: 'delete' })),
    versioned,
  ),
];

/** The methods of `StanAdmin` that have no route. */
const adminRows: Row[] = [
  {
    name: 'admin.paused',
    n: 2,
    prepare: (shop, subject) => shop.server.pause({ subject }),
    run: (shop) => shop.admin.paused(),
  },
  {
    name: 'admin.deadLetters.export',
    n: 2,
    ...withDeadLetter,
    async run(shop) {
      for await (const { deadLetter } of (await shop.admin.deadLetters.export({ service })).entries) ok(deadLetter);
    },
  },
  {
    name: 'admin.deadLetters.exportEntry',
    n: 2,
    ...withDeadLetter,
    run: (shop) => shop.admin.deadLetters.exportEntry({ service, sequence: 1, withState: false }),
  },
  {
    name: 'admin.outbox.discardAll',
    n: 2,
    run: (shop, subject, id) => addDelayed(shop, subject, id).then(() => shop.admin.outbox.discardAll({ subject })),
  },
];

export function listRows(broker: BrokerRow['name']): Row[] {
  return [...serviceRows, ...routeRows, ...adminRows].filter(({ only = broker }) => only === broker);
}
