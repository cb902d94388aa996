import type { CoreHeaders, CoreMessage } from '../../core/driver/core-nats.js';
import { assertFits } from '../../core/errors/requests.js';
import type { CoreTransport } from '../shared/core-client.js';
import { rawHeaders } from './connection/vendor-internals.js';
import type { NatsConnection, NatsMessage } from './connection/vendor-internals.js';

/** Core NATS on the driver's connection. */
export function createJetStreamCore(
  getConnection: () => NatsConnection | undefined,
  { isUp, inboxPrefix }: Pick<CoreTransport, 'isUp' | 'inboxPrefix'>,
): CoreTransport {
  const getOpen = (): NatsConnection | undefined => {
    const connection = getConnection();
    return connection?.isClosed() === true ? undefined : connection;
  };
  return {
    hasHeaders: true,
    inboxPrefix,
    isUp,
    subscribe: ({ subject, queue, onMessage, onRefused }) =>
      getOpen()?.subscribe(subject, {
        ...(queue !== undefined && { queue }),
        callback: (error, message) => (error === null ? onMessage(new ReceivedMessage(message)) : onRefused()),
      }),
    flush: async () => getOpen()?.flush(),
    publish(subject, text, headers, replyTo) {
      const connection = getOpen();
      const data = Buffer.from(text);
      const lines = headers.map(([name, value]) => `${name}: ${value}\r\n`).join('');
      const block = lines === '' ? '' : Buffer.from(`NATS/1.0\r\n${lines}\r\n`).toString('latin1');
      assertFits(subject, block.length + data.length, connection?.info?.max_payload, replyTo);
      const reply = replyTo ?? '';
      connection?.publish(subject, data, block === '' ? { reply } : { reply, headers: rawHeaders(block) });
    },
  };
}

class ReceivedMessage implements CoreMessage {
  readonly subject: string;
  readonly replyTo: string;
  readonly text: string;

  constructor(private readonly native: NatsMessage) {
    this.subject = native.subject;
    this.replyTo = native.reply ?? '';
    this.text = native.string();
  }

  get headers(): CoreHeaders | undefined {
    return this.native.headers;
  }
}
