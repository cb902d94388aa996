import { subscribe, unsubscribe } from 'node:diagnostics_channel';

import type { BrokerEvent, StanBroker } from '../broker/index.js';
import { errorText } from '../core/errors/describe.js';
import { publishChannel } from '../core/observe/telemetry.js';
import type { PublishAttributes } from '../core/options/server-and-client.js';
import { DecodedEvent, mergeHeaders } from '../core/payload/decoder.js';
import { isPromise } from '../core/util/is-promise.js';
import { noHeaders } from '../core/payload/headers.js';
import type { FactLog } from './fact-log.js';
import type { HarnessFact } from './harness-fact.js';

/**
 * Logs a broker's activity, and returns a function that stops it. It keeps every published event, because deliveries
 * and acks carry only a sequence and the timeline shows the payload.
 */
export function observeBroker(broker: StanBroker, log: FactLog, read: ReadEvent): () => void {
  const events = new Map<string, Pick<HarnessFact, 'data' | 'headers'>>();
  const toKey = (channel: string, sequence: number) => `${sequence} ${channel}`;

  const published = ({ channel, clientId, sequence, data, reply }: Extract<BrokerEvent, { type: 'published' }>) => {
    const decoded = tryRead(read, channel, Buffer.from(data), reply);
    const event =
      decoded instanceof DecodedEvent
        ? { data: decoded.data, headers: mergeHeaders(reply, decoded.headers) }
        : { data: decoded, headers: mergeHeaders(reply, undefined) };
    events.set(toKey(channel, sequence), event);
    log.add({ ...nothingMore, ...event, kind: 'emitted', subject: channel, sequence, clientId, queueGroup: '' });
  };
  const moved = (event: Extract<BrokerEvent, { type: 'delivered' | 'acked' }>) => {
    const { channel: subject, sequence, clientId, queueGroup } = event;
    const stored = events.get(toKey(subject, sequence)) ?? unknownEvent;
    const redeliveryCount = event.type === 'delivered' ? event.redeliveryCount : 0;
    const again = redeliveryCount > 0 ? 'redelivered' : 'delivered';
    const kind = event.type === 'acked' ? 'acked' : again;
    log.add({ ...nothingMore, ...stored, kind, subject, sequence, clientId, queueGroup, redeliveryCount });
  };
  return broker.observe((event) => {
    if (event.type === 'published') published(event);
    else if (event.type === 'delivered' || event.type === 'acked') moved(event);
    else log.remark(describeEvent(event));
  });
}

/** Decodes the payload of an event. */
export type ReadEvent = (subject: string, data: Buffer, headerText: string) => unknown;

/** An event that was stored before the harness began observing. */
const unknownEvent = { data: undefined, headers: noHeaders } as const;

const nothingMore = { redeliveryCount: 0, error: undefined } as const;

function tryRead(read: ReadEvent, subject: string, data: Buffer, headerText: string): unknown {
  try {
    const event = read(subject, data, headerText);
    if (!isPromise(event)) return event;
    event.catch(() => undefined); // with an async deserializer the raw bytes are shown
  } catch {
    // The app's deserializer cannot decode it, so the raw bytes are shown.
  }
  return data;
}

function describeEvent(event: Exclude<BrokerEvent, { type: 'published' | 'delivered' | 'acked' }>): string {
  switch (event.type) {
    case 'clientConnected':
      return `client ${event.clientId} connected${event.replaced ? ' and replaced an older one' : ''}`;
    case 'clientRefused':
      return `client ${event.clientId} refused: ${event.error}`;
    case 'clientClosed':
      return `client ${event.clientId} closed (${event.reason})`;
    case 'channelCreated':
      return `channel ${event.channel} created`;
    case 'channelDeleted':
      return `channel ${event.channel} deleted`;
    case 'publishRefused':
      return `publish to ${event.channel} by ${event.clientId} refused: ${event.error}`;
    case 'subscribed':
      return `${event.clientId} subscribed to ${event.channel}${event.queueGroup === '' ? '' : ` (queue ${event.queueGroup})`}${event.resumed ? ', a durable resumes' : ''}`;
    case 'subscribeRefused':
      return `subscription of ${event.clientId} to ${event.channel} refused: ${event.error}`;
    case 'subscriptionClosed':
      return `${event.clientId} closed its subscription to ${event.channel}`;
    case 'unsubscribed':
      return `${event.clientId} unsubscribed from ${event.channel}`;
  }
}

/**
 * Adds the failed publishes of every client of a broker to the timeline. The broker itself does not see those that a
 * client rejects. Returns a function that stops it.
 */
export function observeRejectedPublishes(broker: StanBroker, log: FactLog): () => void {
  const port = Number(new URL(broker.url).port);
  const onError = (message: unknown): void => {
    const { subject, clientId, serverPort, error } = message as PublishAttributes;
    // The channel is shared with other harnesses in this process.
    if (serverPort === port) log.remark(`${subject} publish by ${clientId} FAILED: ${errorText(error)}`);
  };
  subscribe(publishChannel.error.name, onError);
  return () => void unsubscribe(publishChannel.error.name, onError);
}
