import type { Service } from '../../migrate/positions/service.js';
import type { NextSteps } from './next-steps.js';

/** A service in the `--json` output of `plan` and `status`. */
export function toServiceJson(service: Service): object {
  return {
    service: service.name,
    clientId: service.clientId ?? null,
    place: getLocation(service),
    running: listMembers(service),
  };
}

export function listMembers({ positions }: Service): string[] {
  return [...new Set(positions.flatMap(({ members }) => members))].sort();
}

/** Where a service reads from. It counts as moved only when all of its durables have moved. */
export function getLocation({ positions }: Service): 'stan' | 'moving' | 'moved' {
  if (positions.every(({ location }) => location === 'moved')) return 'moved';
  return positions.every(({ location }) => location === 'stan') ? 'stan' : 'moving';
}

export const afterFinish = (steps: NextSteps): string =>
  `next: ${steps.after('migrate verify', 'then STAN can be turned off')}`;

export const closedChannelsNotice =
  'the client, outbox and @StanCron jobs of a moved service cannot publish to a copied channel until "migrate open"';
