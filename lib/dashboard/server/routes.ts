import type { ActionResult, StanAdmin } from '../../admin/index.js';
import { maxDurationMs } from '../../core/options/bounds.js';
import {
  duration,
  invalidParameter,
  oneOf,
  payload,
  readParameters,
  sequences,
  sequencesInUrl,
  subject,
  subjects,
  text,
  wholeNumber,
} from './parameters.js';
import type { Input, Rules, Values } from './parameters.js';

const sequence = wholeNumber(1);
const paging = { limit: wholeNumber(1, 200), cursor: text };
const waiting = { service: text, subject, ...paging };
const entity = { service: text, stream: text, key: text };
const retryFilters = { subject, key: text, q: text, group: text };
const retrySelection = { ...retryFilters, sequences, upTo: sequence };
const selection = { sequences, group: text, upTo: sequence };

/** The GET routes, except `info` and `overview`. Each validates its parameters and calls one method. */
export const reads = {
  'dead-letters/groups': (admin, input) => admin.deadLetters.groups(readQueueParameters(input, {}, paging)),
  'dead-letters': (admin, input) => {
    const filters = { group: text, state: oneOf('open', 'replayed', 'dropped', 'all'), q: text };
    return admin.deadLetters.list(readQueueParameters(input, {}, { ...filters, ...paging }));
  },
  'dead-letters/entry': (admin, input) => admin.deadLetters.entry(readQueueParameters(input, { sequence }, {})),
  'dead-letters/outcome': (admin, input) =>
    admin.deadLetters.outcome(
      readQueueParameters(input, { last: sequence }, { ...selection, sequences: sequencesInUrl }),
    ),
  events: (admin, input) => {
    const selectors = { id: text, key: text, where: text, sequence };
    const optional = { ...selectors, since: duration, order: oneOf('oldest', 'newest'), ...paging };
    const { since, ...query } = readParameters(input, { subject }, optional);
    const given = Object.keys(selectors).filter((name) => name in query).length;
    if (given > 1 || (given === 0 && query.order !== 'newest'))
      throw invalidParameter('expected exactly one of the parameters "id", "key", "where" and "sequence"');
    return admin.events({ ...query, sinceMs: since });
  },
  search: (admin, input) => {
    const optional = { subjects, id: text, key: text, where: text, since: duration, limit: paging.limit };
    const { since, ...query } = readParameters(input, {}, optional);
    if (['id', 'key', 'where'].filter((name) => name in query).length !== 1)
      throw invalidParameter('expected exactly one of the parameters "id", "key" and "where"');
    return admin.search({ ...query, sinceMs: since });
  },
  outbox: (admin, input) => admin.outbox.list(readParameters(input, {}, waiting)),
  parked: (admin, input) => admin.parked.list(readParameters(input, {}, waiting)),
  retries: (admin, input) => admin.retries.list(readParameters(input, {}, { ...waiting, ...retryFilters })),
  'retries/groups': (admin, input) =>
    admin.retries.groups(readParameters(input, {}, { ...waiting, ...retryFilters, by: oneOf('error', 'key') })),
  redeliveries: (admin, input) => admin.redeliveries(readParameters(input, {}, { service: text, subject })),
  running: (admin, input) => admin.running.list(readParameters(input, {}, waiting)),
  throughput: (admin, input) => admin.throughput({ sinceMs: readParameters(input, {}, { since: duration }).since }),
  schedules: (admin, input) => admin.schedules.list(readParameters(input, {}, { ...waiting, id: text })),
  delayed: (admin, input) => admin.delayed.list(readParameters(input, {}, waiting)),
} satisfies Record<string, (admin: StanAdmin, input: Input) => Promise<object>>;

/** The POST routes. */
export const actions = {
  'dead-letters/replay': (admin, input, by) => {
    const request = readQueueParameters(input, {}, { ...selection, target: oneOf('handler', 'subject'), payload });
    assertSelection(request);
    return admin.deadLetters.replay({ ...request, by });
  },
  'dead-letters/drop': (admin, input, by) => {
    const request = readQueueParameters(input, {}, selection);
    assertSelection(request);
    return admin.deadLetters.drop({ ...request, by });
  },
  'dead-letters/add': (admin, input, by) =>
    admin.deadLetters.add({ ...readParameters(input, { service: text, subject, sequences }, {}), by }),
  pause: (admin, input, by) =>
    admin.pause({ ...readParameters(input, { service: text, subject }, { forMs: wholeNumber(1, maxDurationMs) }), by }),
  resume: (admin, input) => admin.resume(readParameters(input, { service: text, subject }, {})),
  // Forgetting a whole service is left to the command.
  forget: async (admin, input) => {
    const { durables } = await admin.forget(readParameters(input, { service: text, subject }, { durable: text }));
    return { done: durables.length, remaining: 0, warnings: [] };
  },
  'running/cancel': (admin, input, by) =>
    admin.running.cancel({ ...readParameters(input, { service: text, subject, sequence }, {}), by }),
  'schedules/run': (admin, input) =>
    admin.schedules.run(readParameters(input, { service: text, subject }, { id: text })),
  'schedules/cancel': (admin, input) =>
    admin.schedules.cancel(readParameters(input, { service: text }, { subject, id: text })),
  'outbox/retry': (admin, input) => admin.outbox.retry(readParameters(input, { service: text }, { subject, id: text })),
  'outbox/discard': (admin, input) =>
    admin.outbox.discard(readParameters(input, { service: text, subject, id: text }, {})),
  'retries/retry': (admin, input) => admin.retries.retry(readParameters(input, { service: text }, retrySelection)),
  'retries/dead-letter': (admin, input, by) =>
    admin.retries.deadLetter({ ...readParameters(input, { service: text }, retrySelection), by }),
  'parked/retry': (admin, input) => admin.parked.retry(readParameters(input, entity, {})),
  'parked/skip': (admin, input) =>
    admin.parked.skip(
      readParameters(input, { ...entity, upTo: wholeNumber(0) }, { ifParked: oneOf('delete', 'reject') }),
    ),
} satisfies Record<string, (admin: StanAdmin, input: Input, by: string) => Promise<ActionResult>>;

export type ReadRoute = 'overview' | keyof typeof reads;
export type ActionRoute = keyof typeof actions;

/** A path below the dashboard's own. */
export type Route = '' | 'app.js' | 'app.css' | `api/${'info' | ReadRoute | ActionRoute}`;

/** Every route with its method. */
export const routes: ReadonlyMap<Route, 'GET' | 'POST'> = new Map<Route, 'GET' | 'POST'>([
  ...(['', 'app.js', 'app.css', 'api/info', 'api/overview'] as const).map((route) => [route, 'GET'] as const),
  ...Object.keys(reads).map((name) => [`api/${name}` as Route, 'GET'] as const),
  ...Object.keys(actions).map((name) => [`api/${name}` as Route, 'POST'] as const),
]);

export const isAction = (name: string): name is ActionRoute => Object.hasOwn(actions, name);

function readQueueParameters<Required extends Rules, Optional extends Rules>(
  input: Input,
  required: Required,
  optional: Optional,
): Values<Required> & Partial<Values<Optional>> {
  const values = readParameters(input, required, { ...optional, service: text, queue: subject });
  if (!('service' in input || 'queue' in input)) throw invalidParameter('expected the parameter "service" or "queue"');
  return values;
}

function assertSelection(request: object): void {
  const given = ['sequences', 'group', 'upTo'].filter((name) => name in request).join();
  if (given !== 'sequences' && given !== 'group,upTo')
    throw invalidParameter('expected either the parameter "sequences", or both "group" and "upTo"');
}
