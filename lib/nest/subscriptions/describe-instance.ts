import type { ReportedProblem, RunningInstance } from '../../core/instances/instance-query.js';
import type { ResolvedServerOptions } from '../../core/options/server-and-client.js';
import type { HandlerTiming } from '../../core/reports/handler-timing.js';
import type { HandlerSubscription } from './handler-subscription.js';

/** What an instance replies to `doctor` and the dashboard about itself. */
export function describeInstance(
  { connection: { clientId }, control }: ResolvedServerOptions,
  handlers: readonly DescribedHandler[],
  problems: readonly ReportedProblem[],
): RunningInstance {
  const timings = handlers
    .filter(({ timing }) => Object.keys(timing).length > 0)
    .map(({ service, subject, timing }) => ({ service, subject, timing }));
  return {
    clientId,
    control,
    services: [...new Set(handlers.map(({ service }) => service))],
    timings: timings.length === 0 ? undefined : timings.slice(0, maxHandlers),
    handlers: handlers.slice(0, maxHandlers).flatMap(({ service, subject, subscription }) => {
      if (subscription === undefined) return [];
      const { handler, running, waiting } = subscription.load();
      const failing = subscription.listFailingEvents().length;
      const { isReceiving, pipeline } = subscription;
      const state = { isReceiving, isPaused: isPaused(subscription), isOverflowing: pipeline.isOverflowing() };
      return { service, subject, handler, ...state, running, waiting, failing };
    }),
    problems: problems
      .flatMap((problem) => (problem.kind === undefined ? attribute(problem.text, handlers) : problem))
      .slice(0, maxProblems),
  };
}

interface DescribedHandler {
  readonly service: string;
  readonly subject: string;
  readonly timing: HandlerTiming;
  /** `undefined` while the server starts. */
  readonly subscription: HandlerSubscription | undefined;
}

/** These keep the reply below the server's maximum payload. */
const maxHandlers = 500;
const maxProblems = 50;
const maxTextLength = 1_500;

function isPaused(subscription: HandlerSubscription | undefined): boolean {
  return subscription !== undefined && subscription.state !== 'running' && subscription.resumeError === undefined;
}

/** Finds the subscription that a problem concerns. Problems quote their subject or rate limiter. */
function attribute(fullText: string, handlers: readonly DescribedHandler[]): ReportedProblem[] {
  const text = fullText.slice(0, maxTextLength);
  for (const { service, subject, subscription } of handlers) {
    const stall = subscription?.findStalls().find(({ work, cause }) => text.startsWith(work) && text.includes(cause));
    if (stall !== undefined) return [{ text, kind: 'stall', service, subject, sequence: stall.sequence }];
  }
  const named = handlers.filter(({ subject }) => text.includes(`"${subject}"`));
  // A pause is no fault, and has a rule of its own.
  if (named.some(({ subscription }) => isPaused(subscription))) return [];
  const limited = handlers.filter(
    ({ timing: { rateLimit } }) => rateLimit !== undefined && text.includes(`"${rateLimit}"`),
  );
  const [only, other] = named.length > 0 ? named : limited;
  return [
    only === undefined || other !== undefined ? { text } : { text, service: only.service, subject: only.subject },
  ];
}
