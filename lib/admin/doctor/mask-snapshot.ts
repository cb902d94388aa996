import type { ReportedThrottle, RunningInstance } from '../../core/instances/instance-query.js';
import type { ReportedProblem } from '../../core/instances/reported-problem.js';
import { lastErrorLabel, summarizeProblem } from '../../core/reports/problems.js';
import type { AdminContext } from '../shared/context.js';
import { hiddenError } from '../shared/event-mask.js';
import type { EventMask } from '../shared/event-mask.js';
import type { Snapshot } from './snapshot.js';

type Context = Pick<AdminContext, 'view' | 'masks'>;

/** Hides redacted values in the errors and keys of services, before findings and rows quote them. */
export async function maskSnapshot(context: Context, snapshot: Snapshot): Promise<Snapshot> {
  const { view, masks } = context;
  const newest = [...(snapshot.retries ?? [])].flatMap(([key, retries]) =>
    retries.newest === undefined ? [] : [{ ...retries.newest, entry: [key, retries] as const }],
  );
  const [failing, instances, retries, parked] = await Promise.all([
    snapshot.failing === undefined ? undefined : masks.map(snapshot.failing, maskError),
    snapshot.instances === undefined
      ? undefined
      : Promise.all(snapshot.instances.map((instance) => maskInstance(context, instance))),
    masks.map(
      newest,
      ({ entry: [key, found], ...record }, mask) => [key, { ...found, newest: maskError(record, mask) }] as const,
    ),
    maskParked(context, snapshot.parked ?? []),
  ]);
  // The broker's refusal of an outbox event quotes no payload.
  const outboxes = snapshot.outboxes?.map((outbox) =>
    view.hidesPayloads && outbox.error !== undefined ? { ...outbox, error: hiddenError } : outbox,
  );
  return {
    ...snapshot,
    failing,
    instances,
    retries: new Map([...(snapshot.retries ?? []), ...retries]),
    outboxes,
    parked,
  };
}

function maskError<Failure extends { readonly error: string }>(failure: Failure, mask: EventMask): Failure {
  return { ...failure, error: mask.error(failure.error) };
}

async function maskInstance({ view, masks }: Context, instance: RunningInstance): Promise<RunningInstance> {
  const throttles = (instance.handlers ?? []).flatMap(({ throttle }) => throttle ?? []);
  const [problems, masked] = await Promise.all([
    masks.map(instance.problems ?? [], (problem, mask) => ({ ...problem, cause: maskCause(problem, mask, view) })),
    masks.map(throttles, (throttle, mask) => [throttle, maskError(throttle, mask)] as const),
  ]);
  const shown = new Map<object | undefined, ReportedThrottle>(masked);
  const handlers = instance.handlers?.map((one) => ({ ...one, throttle: shown.get(one.throttle) }));
  return { ...instance, handlers, problems };
}

/** The cause of a missing version quotes a key, but names no event to read. It is reduced to what health shows. */
function maskCause(problem: ReportedProblem, mask: EventMask, view: Context['view']): string {
  const { kind = 'problem', cause } = problem;
  if (view.hidesPayloads || (view.isRedacting && kind === 'missing-version'))
    return `${summarizeProblem({ ...problem, kind })}: see the service's log`;
  const label = errorLabels.get(kind);
  if (label === undefined || !cause.includes(label)) return cause;
  const errorAt = cause.indexOf(label) + label.length;
  return cause.slice(0, errorAt) + mask.error(cause.slice(errorAt));
}

/** The problems whose cause may end with the error of a handler or of its statement, and what precedes that error. */
const errorLabels = new Map([
  ['stall', lastErrorLabel],
  ['store', ': '],
]);

type Parked = NonNullable<Snapshot['parked']>;

/** Findings name only the oldest entity of each kind, so the events of the others are not read. */
async function maskParked({ view, masks }: Context, parked: Parked): Promise<Parked> {
  const hide = (entity: Parked[number], mask: EventMask): Parked[number] => ({
    ...entity,
    key: mask.key(entity.key),
    lastError: mask.error(entity.lastError),
  });
  const kinds = Map.groupBy(parked, ({ consumer, stream, subject, version, expected, attempts }) =>
    JSON.stringify([consumer, stream, subject, version > expected, attempts > 0]),
  );
  const oldest = [...kinds.values()].flatMap((entities) => entities.slice(0, 1));
  const masked = new Map(await masks.map(oldest, (entity, mask) => [entity, hide(entity, mask)] as const));
  return parked.map((entity) => masked.get(entity) ?? hide(entity, view.mask()));
}
