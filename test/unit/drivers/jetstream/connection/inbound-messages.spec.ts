import { describe, expect, it } from 'vitest';
import { systemClock } from '../../../../../lib/core/util/clock.js';
import { JetStreamInboundMessages } from '../../../../../lib/drivers/jetstream/connection/inbound-messages.js';
import type { ClientParser, ClientProtocol } from '../../../../../lib/drivers/jetstream/connection/vendor-internals.js';

/** Who received what, in order: `own` for our parser, `client` for the client's. */
interface Received {
  readonly own: string[];
  readonly client: string[];
}

/** A fake client whose parser records its input, and is between commands whenever that ends with a line break. */
function start(received: Received): { protocol: ClientProtocol; messages: JetStreamInboundMessages } {
  let given = '';
  const parser: ClientParser = {
    get state() {
      return given === '' || given.endsWith('\r\n') ? 0 : 1;
    },
    parse: (bytes) => {
      given += Buffer.from(bytes).toString('latin1');
      received.client.push(Buffer.from(bytes).toString('latin1'));
    },
  };
  const protocol: ClientProtocol = {
    parser,
    info: { headers: true, max_payload: 1_048_576 },
    outMsgs: 0,
    outBytes: 0,
    inMsgs: 0,
    inBytes: 0,
    sendCommand: () => undefined,
  };
  const messages = new JetStreamInboundMessages(protocol, systemClock);
  messages.attach();
  messages.receive(7, ({ bytes, replyFrom, replyTo, headersFrom, dataFrom, dataTo }) => {
    const part = (from: number, to: number): string => bytes.toString('latin1', from, to);
    // A message without a reply subject is not ours.
    if (replyFrom === replyTo) return false;
    received.own.push(`${part(replyFrom, replyTo)}|${part(headersFrom, dataFrom)}|${part(dataFrom, dataTo)}`);
    return true;
  });
  return { protocol, messages };
}

const big = 'x'.repeat(200_000);
const commands = [
  'MSG in.box 7 $JS.ACK.a 5\r\nhello\r\n',
  'PING\r\n',
  'HMSG in.box 7 $JS.ACK.b 14 16\r\nNATS/1.0\r\nA:\r\nhi\r\n',
  'MSG in.box 7 5\r\nstate\r\n',
  'MSG other 8 $JS.ACK.c 3\r\nabc\r\n',
  'INFO {"server_id":"a"}\r\n',
  '-ERR \'Permissions Violation for Publish to "a"\'\r\n',
  'MSG in.box 7 $JS.ACK.d 0\r\n\r\n',
  'MSG in.box 7 $JS.ACK.e 9\r\nPING\r\nMSG\r\n',
];
const own = ['$JS.ACK.a||hello', '$JS.ACK.b|NATS/1.0\r\nA:\r\n|hi', '$JS.ACK.d||', '$JS.ACK.e||PING\r\nMSG'];
const client = [1, 3, 4, 5, 6].map((index) => commands[index] ?? '').join('');

describe('inbound stream messages', () => {
  it.each([1, 2, 3, 5, 7, 16, 31, 64, 1_000])(
    'are separated from other traffic when read %i bytes at a time',
    (size) => {
      const received: Received = { own: [], client: [] };
      const { protocol } = start(received);
      const stream = Buffer.from(commands.join(''));
      for (let at = 0; at < stream.length; at += size) protocol.parser.parse(stream.subarray(at, at + size));
      expect(received.own).toEqual(own);
      expect(received.client.join('')).toBe(client);
    },
  );

  it.each([1, 1_000, 70_000, 140_000])(
    'are left to the client if they are large, and the fast path resumes after them (%i)',
    (cut) => {
      const received: Received = { own: [], client: [] };
      const { protocol } = start(received);
      const great = `MSG in.box 7 $JS.ACK.g ${String(big.length)}\r\n${big}\r\n`;
      const stream = Buffer.from(great + (commands[0] ?? ''));
      protocol.parser.parse(stream.subarray(0, cut));
      protocol.parser.parse(stream.subarray(cut));
      const isLeft = cut > 100 && great.length - cut > 65_536;
      expect(received.client.join('')).toBe(isLeft ? great : '');
      expect(received.own).toEqual([...(isLeft ? [] : [`$JS.ACK.g||${big}`]), '$JS.ACK.a||hello']);
    },
  );

  it('are all left to the client after the first malformed one', () => {
    const received: Received = { own: [], client: [] };
    const { protocol } = start(received);
    for (const bytes of ['MSG in.box seven 5\r\nhello\r\n', commands[0] ?? ''])
      protocol.parser.parse(Buffer.from(bytes));
    expect(received.own).toEqual([]);
    expect(received.client.join('')).toBe(`MSG in.box seven 5\r\nhello\r\n${commands[0] ?? ''}`);
  });

  it("are counted in the client's statistics", () => {
    const { protocol } = start({ own: [], client: [] });
    protocol.parser.parse(Buffer.from(commands[2] ?? ''));
    expect(protocol).toMatchObject({ inMsgs: 1, inBytes: 16 });
  });

  it('are left to the client once their subscription has ended', () => {
    const received: Received = { own: [], client: [] };
    const { protocol, messages } = start(received);
    messages.remove(7);
    protocol.parser.parse(Buffer.from(commands[0] ?? ''));
    expect(received).toEqual({ own: [], client: [commands[0]] });
  });
});
