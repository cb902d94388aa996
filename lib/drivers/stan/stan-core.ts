import { assertFits } from '../../core/errors/requests.js';
import type { CoreTransport } from '../shared/core-client.js';
import type { StanSession } from './stan-session.js';
import type { NatsConnection } from './vendor-internals.js';

/** Core NATS on the connection of the current session. */
export function createStanCore(getSession: () => StanSession | undefined): CoreTransport {
  const getClient = (): NatsConnection | undefined => {
    const nats = getSession()?.native?.nc;
    return nats?.closed === true ? undefined : nats;
  };
  return {
    hasHeaders: false,
    inboxPrefix: '_INBOX',
    isUp: () => getSession()?.isTransportUp() === true,
    subscribe({ subject, queue, onMessage }) {
      const nats = getClient();
      if (nats === undefined) return undefined;
      const sid = nats.subscribe(subject, { queue }, (text, replyTo = '', received) =>
        onMessage({ subject: toUtf8(received), replyTo, text: toUtf8(text), headers: undefined }),
      );
      return {
        drain: () => new Promise((resolve) => nats.drainSubscription(sid, resolve)),
        unsubscribe: () => nats.unsubscribe(sid),
      };
    },
    flush: () => new Promise((resolve) => getClient()?.flush(resolve)),
    publish(subject, text, _headers, replyTo) {
      const nats = getClient();
      // The client reads a reply subject as latin1 and writes it as UTF-8, so it would reach another subject.
      if (nats === undefined || nonAscii.test(subject)) return;
      assertFits(subject, Buffer.byteLength(text), nats.info?.max_payload, replyTo);
      if (replyTo === undefined) nats.publish(subject, text);
      else nats.publish(subject, text, replyTo);
    },
  };
}

const nonAscii = /[\x80-\xff]/;

function toUtf8(latin1: string): string {
  return nonAscii.test(latin1) ? Buffer.from(latin1, 'latin1').toString() : latin1;
}
