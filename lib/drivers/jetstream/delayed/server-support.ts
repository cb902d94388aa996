import { isOlder } from '../connection/server-version.js';
import { configurationError } from '../connection/jetstream-api.js';
import type { JetStreamApiError, StreamConfig } from '../connection/jetstream-api.js';

/**
 * `none`: no message schedules. `plain`: a stream sources due events without acks. `broken`: schedules fire, but the target
 * stream rejects every due event (error 10188). `durable`: a stream can source them through a durable consumer.
 */
export type DelaySupport = 'none' | 'plain' | 'broken' | 'durable';

/** Source: nats-server 2.12.8 and 2.14.0 server/stream.go (the check of `Nats-Schedule-Next`). */
export function getDelaySupport(version: string): DelaySupport {
  if (isOlder(version, [2, 12])) return 'none';
  if (!isOlder(version, [2, 14])) return 'durable';
  return Number.parseInt(version.split('.')[2] ?? '0', 10) < 8 ? 'plain' : 'broken';
}

/** @throws JetStreamApiError if this server would not deliver a delayed event */
export function assertDeliversDelayed(version: string, later?: StreamConfig): void {
  const support = getDelaySupport(version);
  if (support === 'none') throw toUnsupportedError(`nats-server ${version}`);
  if (support === 'broken') {
    const reason = `nats-server ${version} stores delayed events but never delivers them`;
    throw configurationError(reason, afterRepair(later, upgradeAdvice));
  }
}

/** For advice that takes a server restart, which deletes delayed events while their stream has a `max_age`. */
export function afterRepair(later: StreamConfig | undefined, advice: string): string {
  if (later === undefined || (later.max_age ?? 0) === 0) return advice;
  return `first remove the max_age of "${later.name}", or the restart deletes delayed events; then ${advice}`;
}

export function toUnsupportedError(server: string): JetStreamApiError {
  return configurationError(`${server} does not support delayed events`, upgradeAdvice);
}

const upgradeAdvice =
  'upgrade it to 2.14 or later, or delay the event in the outbox, or have the handler throw RetryLaterException until it is due';
