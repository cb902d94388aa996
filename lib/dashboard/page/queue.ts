import type { UnavailableSource } from '../../admin/api/common.js';
import type { DeadLetterQueueOverview } from '../../admin/api/overview.js';

/** Selects dead letters in the API and in the URL: those in all queues of a service, or in one queue. */
export interface Queue {
  readonly service?: string | undefined;
  readonly queue?: string | undefined;
}

/** Services may share a queue that is not named after one, and `service` would leave out the entries of the others. */
export function toQueue(found: DeadLetterQueueOverview): Queue {
  const { service, queue, open } = found;
  return service !== '' && countOpen(found, service) === open ? { service } : { queue };
}

/** Each service with all its queues, and each queue that is not one service's. */
export function listQueues(all: readonly DeadLetterQueueOverview[]): (Queue & { readonly open: number })[] {
  const choices = all.map((found) => {
    const { service, queue } = toQueue(found);
    const open = service === undefined ? found.open : all.reduce((sum, one) => sum + countOpen(one, service), 0);
    return [`${service} ${queue}`, { service, queue, open }] as const;
  });
  return [...new Map(choices).values()];
}

function countOpen({ queue, open, byService }: DeadLetterQueueOverview, service: string): number {
  return queue === `${service}:dead` ? open : (byService[service]?.open ?? 0);
}

/** The id of the group that holds all causes beyond the largest 200. */
export const otherGroup = 'other';

export const getQueueName = ({ service, queue }: Queue): string => service ?? queue ?? '';

/** A stream that is down does not report its subjects, so any of them may be a dead-letter queue. */
export function mayHoldDeadLetters({ source }: UnavailableSource): boolean {
  return source === 'broker' || source === 'stream' || source === 'dead-letters';
}
