import type { NatsConnection } from './vendor-internals.js';

/**
 * Makes a new client give up once it has tried every server, so that the driver's backoff applies. The client itself
 * retries without any delay until it has connected once, if its connections are accepted and then closed.
 * Source: nats 1.4.12 lib/nats.js (scheduleReconnect).
 */
export function limitFirstAttempts(nats: NatsConnection): void {
  const { options } = nats;
  const { maxReconnectAttempts } = options;
  Object.assign(options, { maxReconnectAttempts: 1 });
  nats.once('connect', () => Object.assign(options, { maxReconnectAttempts }));
}

/**
 * Reports why an attempt to reconnect has failed in the network or in the TLS handshake, which the client does not.
 * Source: nats 1.4.12 lib/nats.js (setupHandlers).
 */
export function watchReconnects(nats: NatsConnection | undefined, onFailed: (error: unknown) => void): void {
  if (nats === undefined) return;
  const { setupHandlers } = nats;
  nats.setupHandlers = () => {
    setupHandlers.call(nats);
    const { stream } = nats;
    let failure: unknown;
    let hasResponded = false;
    stream?.once('data', () => (hasResponded = true));
    stream?.on('error', (error) => (failure = error));
    // Before the client's own listener, which sets `reconnecting` and may start the next attempt.
    stream?.prependListener('close', () => {
      if (nats.reconnecting !== true || nats.closed === true) return;
      // A server that rejects the login says so, and the client emits that as an error.
      if (failure !== undefined || !hasResponded) onFailed(failure ?? 'the connection was closed');
    });
  };
}
