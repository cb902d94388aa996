import { randomUUID } from 'node:crypto';
import { nsPerMs } from '../../core/clock.js';
import { errorText } from '../../core/errors/describe.js';
import type { Driver } from '../../core/driver/driver.js';
import { isAlreadyExists, JetStreamApi } from '../../drivers/jetstream/jetstream-api.js';
import { consumerMetadata } from '../../drivers/jetstream/reading/service-consumer.js';
import type { NatsConnection } from '../../drivers/jetstream/connection/vendor-internals.js';
import type { CliIo } from '../shared/cli-io.js';
import { CommandError, printMessage } from '../shared/cli-io.js';
import type { ConnectionFlags } from '../shared/connection.js';
import { currentUser, isJetStream } from '../shared/connection.js';

/** How long the lock outlives a killed process. */
const leaseMs = 10_000;
const renewEveryMs = 2_000;

/**
 * The client id shared by every command that modifies dead letters. NATS Streaming rejects a second live client with
 * the same id, so the id acts as a lock per subject.
 */
export function lockingClientId(subject: string): string {
  return `nestjs-stan-dead-letters-${subject.replace(/[^a-zA-Z0-9_-]/g, '_')}`;
}

/**
 * Runs `work` under an exclusive lock on the dead letters of a subject. JetStream does not enforce unique client ids,
 * so there the lock is a consumer that only one process can create. It expires with its process.
 * @throws CommandError if another process holds the lock
 */
export async function whileLocked<T>(
  flags: ConnectionFlags & { readonly io: CliIo },
  driver: Driver,
  subject: string,
  work: () => Promise<T>,
): Promise<T> {
  if (!isJetStream(flags)) return work();
  const connection = driver.native() as NatsConnection;
  const api = new JetStreamApi(() => connection, flags.timeout, undefined);
  const stream = await api.findStreamName(subject);
  if (stream === undefined) return work();
  const name = lockingClientId(subject);
  const config = {
    ...({ durable_name: name, ack_policy: 'explicit', deliver_policy: 'new', filter_subject: subject } as const),
    // The consumer receives at most one message and never acks it.
    max_ack_pending: 1,
    max_deliver: 1,
    ack_wait: 3_600_000 * nsPerMs,
    inactive_threshold: leaseMs * nsPerMs,
    metadata: { [consumerMetadata.lock]: currentUser(), 'nestjs-stan.lock-id': randomUUID() },
  };
  try {
    await api.putConsumer(stream, config, 'create');
  } catch (error) {
    if (!isAlreadyExists(error)) {
      // The stream may have reached its consumer limit, or the user may lack the permission.
      const reason = errorText(error);
      printMessage(
        flags.io.stderr,
        `not locked (${reason}): make sure that no other command changes these dead letters now`,
      );
      return work();
    }
    const owner = await api
      .consumerInfo(stream, name)
      .then(({ config: { metadata } }) => metadata?.[consumerMetadata.lock]);
    throw new CommandError(
      `${owner ?? 'another command'} is changing the dead letters of "${subject}": wait until it is done, then check the list again`,
    );
  }
  const renewing = setInterval(() => renew(connection, api.nextSubject(stream, name)), renewEveryMs);
  try {
    return await work();
  } finally {
    clearInterval(renewing);
    await api.deleteConsumer(stream, name).catch(() => undefined);
  }
}

/** A pull request resets the consumer's inactivity timer. */
function renew(connection: NatsConnection, subject: string): void {
  const request = JSON.stringify({ batch: 1, expires: renewEveryMs * nsPerMs });
  connection.request(subject, request, { timeout: renewEveryMs * 2 }).catch(() => undefined);
}
