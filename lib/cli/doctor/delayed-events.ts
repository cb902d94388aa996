import { inspectDelayedEvents } from '../../drivers/jetstream/delayed/inspect-delayed-events.js';
import type { DelayedEventsProblem } from '../../drivers/jetstream/delayed/inspect-delayed-events.js';
import type { Connect, ConnectionFlags } from '../shared/connection.js';
import { connectToApi } from '../shared/jetstream-api.js';

export type { DelayedEventsProblem };

export async function readDelayedProblems(connect: Connect, flags: ConnectionFlags): Promise<DelayedEventsProblem[]> {
  const { api, version } = await connectToApi(connect, flags);
  return inspectDelayedEvents(api, version);
}

const rules = {
  undelivered: { severity: 'error', rule: 'delayed-events-undelivered' },
  unprotected: { severity: 'warning', rule: 'delayed-events-unprotected' },
  full: { severity: 'warning', rule: 'delayed-events-full' },
} as const;

type DelayedFinding = (typeof rules)[keyof typeof rules] & {
  readonly subject?: string;
  readonly finding: string;
  readonly remedy: string;
};

export function toDelayedFinding({ kind, subject, error }: DelayedEventsProblem): DelayedFinding {
  return {
    ...rules[kind],
    ...(subject !== undefined && { subject }),
    finding: `delayed events: ${error.message}`,
    remedy: error.classification.advice ?? "check the server's log",
  };
}
