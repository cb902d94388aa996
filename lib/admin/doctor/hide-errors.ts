import type { RunningInstance } from '../../core/instances/instance-query.js';
import { summarizeProblem } from '../../core/reports/problems.js';
import { hiddenError } from '../shared/event-view.js';
import type { Snapshot } from './snapshot.js';

/** Removes the error texts of services before the rules quote them in their findings. */
export function hideErrors(snapshot: Snapshot): Snapshot {
  const { failing, instances, retries = [], outboxes, parked } = snapshot;
  return {
    ...snapshot,
    failing: failing?.map(hide),
    instances: instances?.map(hideReported),
    retries: new Map(
      [...retries].map(([key, found]) => [
        key,
        { ...found, newest: found.newest === undefined ? undefined : hide(found.newest) },
      ]),
    ),
    outboxes: outboxes?.map(hide),
    parked: parked?.map((entity) => ({ ...entity, lastError: hiddenError })),
  };
}

/** The cause of a problem is one sentence that may quote an error, so it is reduced to what health shows. */
function hideReported(instance: RunningInstance): RunningInstance {
  return {
    ...instance,
    handlers: instance.handlers?.map((handler) =>
      handler.throttle === undefined ? handler : { ...handler, throttle: hide(handler.throttle) },
    ),
    problems: instance.problems?.map((problem) => ({
      ...problem,
      cause: `${summarizeProblem({ ...problem, kind: problem.kind ?? 'problem' })}: see the service's log`,
    })),
  };
}

function hide<Failure extends { readonly error: string | undefined }>(failure: Failure): Failure {
  return failure.error === undefined ? failure : { ...failure, error: hiddenError };
}
