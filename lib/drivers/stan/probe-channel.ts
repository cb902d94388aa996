import { createProbeRequest } from '../../core/driver/driver.js';
import type { EventIdentity } from '../../core/driver/same-channel.js';
import { NotConnectedError } from '../../core/errors/connection.js';
import type { StartAt } from '../../core/options/subscription.js';
import { afterRealTime } from '../../core/util/clock.js';
import { MsgProto } from './msg-proto.js';
import { startReplyTimeout } from './reply-timeout.js';
import { toSubscribeError } from './stan-error-mapping.js';
import type { StanSession } from './stan-session.js';

/**
 * Opens a temporary subscription, waits up to `waitMs` for its first event, and closes it. A timeout does not end the
 * session, since a probe that stays on the server takes no events from other subscriptions.
 * @throws StanError if the server does not confirm the subscription, or the connection is lost meanwhile
 */
export async function probeChannel(
  session: StanSession,
  subject: string,
  startAt: StartAt,
  waitMs = 0,
): Promise<EventIdentity | undefined> {
  const { clientId, connectTimeoutMs } = session.options;
  let event = undefined as EventIdentity | undefined;
  let onEvent = (): void => undefined;
  const native = session.subscribe(createProbeRequest(subject, 'new'), startAt, (bytes, from, to) => {
    event ??= new MsgProto(bytes, from, to);
    onEvent();
    return true;
  });
  if (native === undefined) throw new NotConnectedError('subscribe');
  const waitForReply = (success: 'ready' | 'closed'): Promise<unknown> =>
    waitFor(session, connectTimeoutMs, (done) => {
      for (const name of [success, 'error', 'timeout'] as const) native.on(name, done);
    });

  const error = await waitForReply('ready');
  if (error === undefined && event === undefined && waitMs > 0)
    await waitFor(session, waitMs, (done) => (onEvent = done));
  session.stopReceiving(native.inboxSub);
  // After a timeout the subscription may exist. Newer servers also find it by its inbox.
  native.ackInbox ??= native.inbox;
  session.closeProbe(native);
  if (!session.isReady()) throw new NotConnectedError('subscribe');
  if (error !== undefined) throw toSubscribeError(subject, clientId, error);
  // The next subscription may need its slot of `max_subs`.
  await waitForReply('closed');
  return event;
}

/** Resolves with the argument of `done`, or with an error after `ms` or when the session ends. */
function waitFor(
  session: StanSession,
  ms: number,
  listen: (done: (error?: unknown) => void) => void,
): Promise<unknown> {
  return new Promise((resolve) => {
    const done = (error?: unknown): void => {
      cancelTimeout();
      stopListening();
      resolve(error);
    };
    const onTimeout = (): void => done(new Error(`no reply within ${ms} ms`));
    const cancelTimeout = startReplyTimeout(session.clock, ms, onTimeout, afterRealTime);
    const stopListening = session.onEnd(done);
    listen(done);
  });
}
