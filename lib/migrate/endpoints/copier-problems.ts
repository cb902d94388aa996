import type { Driver } from '../../core/driver/driver.js';
import { uniqueClientId } from '../../core/options/connection.js';
import { getNativeClient } from './native-client.js';
import { JetStreamApiError } from '../../drivers/jetstream/jetstream-api.js';
import type { StanEndpoint } from './endpoints.js';

/** Why a channel is not copied at the moment, as the copier knows it. */
export interface ChannelProblem {
  readonly channel: string;
  readonly problem: string;
}

/** The message of an error, and what JetStream's advice is if it has one. */
export function describeWithAdvice(error: Error): string {
  const advice = error instanceof JetStreamApiError ? error.classification.advice : undefined;
  return advice === undefined ? error.message : `${error.message}: ${advice}`;
}

const replyTimeoutMs = 2_000;
/** Enough to see what is wrong. */
const maxReportedProblems = 20;

/** All users of the commands may use inboxes. */
const getStatusSubject = (clusterId: string): string => `_INBOX.nestjs-stan-migrate-copy.${clusterId}`;

/** Has the copier answer other commands, which may run on other machines, for as long as its session lasts. */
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

/** Asks the copier; `undefined` if none answers. */
export async function requestProblems(stan: StanEndpoint): Promise<readonly ChannelProblem[] | undefined> {
  const session = await stan.open(uniqueClientId('nestjs-stan-migrate-look')());
  try {
    const { nc } = getNativeClient(session);
    const reply = await new Promise<unknown>((resolve) => {
      nc.requestOne(getStatusSubject(stan.clusterId), '', {}, replyTimeoutMs, resolve);
    });
    if (typeof reply !== 'string') return undefined;
    return JSON.parse(Buffer.from(reply, 'latin1').toString()) as ChannelProblem[];
  } finally {
    await session.close();
  }
}
