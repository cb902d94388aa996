import type { Driver } from '../../core/driver/driver.js';
import { getNativeClient, requestOne } from './native-client.js';
import { JetStreamApiError } from '../../drivers/jetstream/connection/jetstream-api.js';
import type { StanEndpoint } from './endpoints.js';
import { withProbeSession } from './probe-session.js';

/** Why the copier is stalled on a channel. */
export interface ChannelProblem {
  readonly channel: string;
  readonly problem: string;
}

/** The `channel` of a problem that stops the whole copier. No STAN channel can have this name. */
export const allChannels = '*';

export function describeProblem({ channel, problem }: ChannelProblem): string {
  return `${channel === allChannels ? 'no channel is' : `${channel} is not`} copied: ${problem}`;
}

/** The error message, followed by the advice for JetStream errors that have one. */
export function describeWithAdvice(error: Error): string {
  const advice = error instanceof JetStreamApiError ? error.classification.advice : undefined;
  return advice === undefined ? error.message : `${error.message}: ${advice}`;
}

const replyTimeoutMs = 2_000;
/** Enough to see what is wrong. */
const maxReportedProblems = 20;

/** Every user of these commands has permission for inbox subjects. */
const getStatusSubject = (clusterId: string): string => `_INBOX.nestjs-stan-migrate-copy.${clusterId}`;

/**
 * Replies to status requests from other commands, which may run on other machines, for as long as the session lasts.
 */
export function serveProblems(driver: Driver, clusterId: string, problems: () => readonly ChannelProblem[]): void {
  const listen = (): void => {
    const { nc } = getNativeClient(driver);
    nc.subscribe(getStatusSubject(clusterId), (_, reply) =>
      nc.publish(reply, Buffer.from(JSON.stringify(problems().slice(0, maxReportedProblems)))),
    );
  };
  listen();
  driver.on(({ type }) => {
    if (type === 'sessionRestored') listen();
  });
}

/** Requests the copier's problems; `undefined` if no copier replies. */
export async function requestProblems(stan: StanEndpoint): Promise<readonly ChannelProblem[] | undefined> {
  const reply = await withProbeSession(stan, (session) =>
    requestOne(session, getStatusSubject(stan.clusterId), replyTimeoutMs),
  );
  if (typeof reply !== 'string') return undefined;
  return JSON.parse(Buffer.from(reply, 'latin1').toString()) as ChannelProblem[];
}
