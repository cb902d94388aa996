import { subscribe, unsubscribe } from 'node:diagnostics_channel';

import type { StanBroker } from '../broker/index.js';
import { errorText } from '../core/errors/describe.js';
import { publishChannel } from '../core/observe/telemetry.js';
import type { PublishAbout } from '../core/options/server-and-client.js';
import type { FactLog } from './fact-log.js';

/**
 * Adds the failed publishes of every client of a broker to the timeline. The broker itself does not see those that a
 * client rejects. Returns a function that stops it.
 */
export function observeRejectedPublishes(broker: StanBroker, log: FactLog): () => void {
  const port = Number(new URL(broker.url).port);
  const onError = (message: unknown): void => {
    const { subject, clientId, serverPort, error } = message as PublishAbout;
    // The channel is shared with other harnesses in this process.
    if (serverPort === port) log.remark(`${subject} publish by ${clientId} FAILED: ${errorText(error)}`);
  };
  subscribe(publishChannel.error.name, onError);
  return () => void unsubscribe(publishChannel.error.name, onError);
}
