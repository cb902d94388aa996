import { createRequire } from 'node:module';

import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { StanInboundMessages } from '../../../../lib/drivers/stan/inbound-messages.js';
import type { NatsConnection } from '../../../../lib/drivers/stan/vendor-internals.js';

/** The vendor's client, whose parser ours must agree with. The test feeds it instead of a socket. */
interface VendorClient extends NatsConnection {
  connected: boolean;
  encoding: string;
}

/** The vendor exports no class, so its prototype is taken from a client that is closed before it has connected. */
function vendorPrototype(): object {
  const requireInVendor = createRequire(createRequire(import.meta.url).resolve('node-nats-streaming'));
  const { connect } = requireInVendor('nats') as { connect: (options: object) => VendorClient };
  const client = connect({ url: 'nats://127.0.0.1:1', reconnect: false });
  client.on('error', () => undefined);
  client.close();
  return Object.getPrototypeOf(client) as object;
}
const prototype = vendorPrototype();

const ours = 7;
const theirs = 8;

/** The message that the receiver declines. */
const leftToClient = 'not this one';

interface Fed {
  /** Who received what, as text. */
  readonly log: string[];
  /** Messages that the vendor's parser had to turn into text. */
  readonly byVendor: () => number;
  /** How often the vendor's parser was called. */
  readonly passes: () => number;
  readonly feed: (chunk: Buffer) => void;
  readonly nats: VendorClient;
}

interface FedWithOurs extends Fed {
  readonly reads: () => number;
  readonly inbound: StanInboundMessages;
}

/** The vendor's client alone. */
function makeVendorClient(options: { yieldTime?: number } = {}): Fed {
  const log: string[] = [];
  let byVendor = 0;
  let passes = 0;
  const nats = Object.create(prototype) as VendorClient;
  const record = (who: string) => (text: string) => {
    byVendor += 1;
    log.push(`${who} ${text}`);
  };
  Object.assign(nats, {
    options,
    pstate: 0,
    inbound: null,
    closed: false,
    encoding: 'binary',
    stream: { resume: () => (passes += 1), pause: () => undefined },
    subs: { [ours]: { callback: record('ours') }, [theirs]: { callback: record('theirs') } },
    sendCommand: (command: Buffer | string) => log.push(`sent ${command.toString().trim()}`),
  });
  const feed = (chunk: Buffer): void => {
    nats.inbound = nats.inbound ? Buffer.concat([nats.inbound, chunk]) : chunk;
    nats.processInbound();
  };
  return { log, byVendor: () => byVendor, passes: () => passes, feed, nats };
}

function makeClient(options: { yieldTime?: number } = {}): FedWithOurs {
  const fed = makeVendorClient(options);
  const { log, nats } = fed;
  let reads = 0;
  const inbound = new StanInboundMessages(nats, () => (reads += 1));
  inbound.receive(ours, (bytes, from, to) => {
    const text = bytes.toString('latin1', from, to);
    if (text === leftToClient) return false;
    log.push(`ours ${text}`);
    return true;
  });
  return { ...fed, inbound, reads: () => reads };
}

const message = (sid: number, payload: string, reply = ''): string =>
  `MSG _INBOX.abc ${String(sid)} ${reply}${String(payload.length)}\r\n${payload}\r\n`;

const toBytes = (text: string): Buffer => Buffer.from(text, 'latin1');

describe('inbound data', () => {
  it("reaches its subscription's receiver without being parsed by the client", () => {
    const { log, byVendor, feed } = makeClient();
    feed(toBytes(message(ours, 'one') + message(ours, '') + message(ours, 'MSG x 7 3\r\n')));
    expect(log).toEqual(['ours one', 'ours ', 'ours MSG x 7 3\r\n']);
    expect(byVendor()).toBe(0);
  });

  it('is reported once per socket read, even if the read splits a message', () => {
    const { log, feed, reads } = makeClient();
    const bytes = toBytes(message(ours, 'one') + message(ours, 'two') + message(ours, 'three'));
    const cut = bytes.length - 5;
    feed(bytes.subarray(0, cut));
    expect([log.length, reads()]).toEqual([2, 1]);
    feed(bytes.subarray(cut));
    expect([log.length, reads()]).toEqual([3, 2]);
  });

  it('keeps its order and bytes, however it is chunked and interleaved', async () => {
    const payload = fc.uint8Array({ maxLength: 40 }).map((bytes) => Buffer.from(bytes).toString('latin1'));
    const item = fc.oneof(
      payload.map((text) => ({ wire: message(ours, text), log: `ours ${text}` })),
      payload.map((text) => ({ wire: message(ours, text, 'reply '), log: `ours ${text}` })),
      payload.map((text) => ({ wire: message(theirs, text), log: `theirs ${text}` })),
      payload.map((text) => ({ wire: message(99, text), log: undefined })),
      fc.constant({ wire: 'PING\r\n', log: 'sent PONG' }),
      fc.constant({ wire: '+OK\r\n', log: undefined }),
    );
    await fc.assert(
      fc.property(fc.array(item, { maxLength: 12 }), fc.array(fc.integer({ min: 1, max: 30 })), (items, cuts) => {
        const { log, feed, nats } = makeClient();
        const wire = toBytes(items.map((one) => one.wire).join(''));
        let at = 0;
        for (const cut of [...cuts, wire.length]) {
          if (at < wire.length) feed(wire.subarray(at, at + cut));
          at += cut;
        }
        expect(log).toEqual(items.flatMap((one) => one.log ?? []));
        expect(nats.inbound).toBeFalsy();
      }),
      { numRuns: 300 },
    );
  });

  it('returns to the fast path after a command for the client', () => {
    const { log, byVendor, feed } = makeClient();
    feed(toBytes(message(ours, 'one') + message(theirs, 'answer', 'reply ') + 'PING\r\n' + message(ours, 'two')));
    expect(log).toEqual(['ours one', 'theirs answer', 'sent PONG', 'ours two']);
    expect(byVendor()).toBe(1);
  });

  it('goes to the client if the receiver declines it, and later messages go to the receiver again', () => {
    const { log, byVendor, feed } = makeClient();
    feed(toBytes(message(ours, 'one') + message(ours, leftToClient) + message(ours, 'two')));
    feed(toBytes(message(ours, 'three')));
    expect(log).toEqual(['ours one', `ours ${leftToClient}`, 'ours two', 'ours three']);
    expect(byVendor()).toBe(1);
  });

  it('is left to the client if most of a large message has not arrived yet', () => {
    const { log, byVendor, feed } = makeClient();
    const large = 'x'.repeat(500_000);
    const wire = toBytes(message(ours, large) + message(ours, 'small'));
    for (let at = 0; at < wire.length; at += 60_000) feed(wire.subarray(at, at + 60_000));
    expect(log.map((line) => line.length)).toEqual([large.length + 5, 10]);
    expect(byVendor()).toBe(2);
  });

  it('stalls behind an unknown protocol line, as it does with the client alone', () => {
    const { log, feed, nats } = makeClient();
    const unknown = 'PONK\r\n' + message(ours, 'behind');
    feed(toBytes(message(ours, 'before') + unknown));
    expect(log).toEqual(['ours before']);
    expect(nats.inbound?.toString('latin1')).toBe(unknown);
  });

  it('stops mid-chunk when the connection closes', () => {
    const { log, feed, nats, inbound } = makeClient();
    inbound.receive(ours, (bytes, from, to) => {
      log.push(bytes.toString('latin1', from, to));
      Object.assign(nats, { inbound: null, stream: null });
      return true;
    });
    feed(toBytes(message(ours, 'last') + message(ours, 'never')));
    expect(log).toEqual(['last']);
    expect(nats.inbound).toBeNull();
  });

  it('is left to the client when there are no receivers, or when the user has set yieldTime', () => {
    const closed = makeClient();
    closed.inbound.remove(ours);
    const yielding = makeClient({ yieldTime: 10 });
    for (const { feed } of [closed, yielding]) feed(toBytes(message(ours, 'x') + message(theirs, 'y')));
    expect([closed.log, yielding.log]).toEqual([
      ['ours x', 'theirs y'],
      ['ours x', 'theirs y'],
    ]);
    for (const { byVendor, passes } of [closed, yielding]) expect([byVendor(), passes()]).toEqual([2, 1]);
  });

  it('is not reported when the client polls an empty buffer', () => {
    const { log, nats } = makeClient();
    for (const nothing of [null, undefined]) {
      nats.inbound = nothing;
      nats.processInbound();
    }
    expect(log).toEqual([]);
  });
});

describe('a fast-path message split in two chunks', () => {
  it.each([0, 1, 9, 10, 19, 90, 99, 100])('of %i bytes is reassembled and read once, wherever it is split', (size) => {
    const payload = 'm'.repeat(size);
    const wire = toBytes(message(ours, payload) + message(ours, 'next'));
    for (let cut = 1; cut < wire.length; cut += 1) {
      const { log, byVendor, feed, nats } = makeClient();
      feed(wire.subarray(0, cut));
      feed(wire.subarray(cut));
      expect(log, `cut at ${String(cut)}`).toEqual([`ours ${payload}`, 'ours next']);
      expect(nats.inbound, `cut at ${String(cut)}`).toBeNull();
      expect(byVendor()).toBe(0);
    }
  });

  it('is awaited while at most 65 536 bytes are missing, and handed to the client otherwise', () => {
    const payload = 'x'.repeat(100_000);
    const wire = toBytes(message(ours, payload));
    const readBy = (missing: number): number => {
      const { log, byVendor, feed } = makeClient();
      feed(wire.subarray(0, wire.length - missing));
      feed(wire.subarray(wire.length - missing));
      expect(log).toEqual([`ours ${payload}`]);
      return byVendor();
    };
    expect([65_535, 65_536, 65_537].map(readBy)).toEqual([0, 0, 1]);
  });
});

describe('other inbound traffic', () => {
  it('goes to the client chunk by chunk', () => {
    const { log, feed, nats } = makeClient();
    const wire = toBytes(message(theirs, 'their reply'));
    feed(wire.subarray(0, -6));
    expect(nats.inbound).toBeNull();
    feed(wire.subarray(-6));
    expect(log).toEqual(['theirs their reply']);
  });

  it('stays one payload even if it contains bytes that look like a fast-path message', () => {
    const inner = message(ours, 'inner');
    const { log, feed } = makeClient();
    const wire = toBytes(message(theirs, inner) + message(ours, 'after'));
    const cut = wire.indexOf('MSG', 1);
    feed(wire.subarray(0, cut));
    feed(wire.subarray(cut));
    expect(log).toEqual([`theirs ${inner}`, 'ours after']);
  });

  const lines = [
    // Not a message, although it has the same fields.
    'XSG x 7 1\r\n!\r\n',
    'MXG x 7 1\r\n!\r\n',
    'MSX x 7 1\r\n!\r\n',
    'MSGxx 7 1\r\n!\r\n',
    'XYZ x 7 1\r\n!\r\n',
    'XYG x 7 1\r\n!\r\n',
    'MYG x 7 1\r\n!\r\n',
    'MYZ x 7 1\r\n!\r\n',
    // Non-numeric, missing or extra fields.
    'MSG x 7\r\n!\r\n',
    'MSG x 7 \r\n!\r\n',
    'MSG x 7 y\r\n!\r\n',
    'MSG x 7 1y\r\n!\r\n',
    'MSG x 7 1:\r\n!\r\n',
    'MSG x 7 /1\r\n!\r\n',
    'MSG x 7y 1\r\n!\r\n',
    'MSG x /A 1\r\n!\r\n',
    'MSG x 7 8 1\r\n!\r\n',
    'MSG x 7 r s 1\r\n!\r\n',
    // Whitespace and case variants that the client also accepts.
    'MSG  x 7 1\r\n!\r\n',
    'MSG x  7 1\r\n!\r\n',
    'MSG x 7  1\r\n!\r\n',
    'MSG\tx\t7\t1\r\n!\r\n',
    'msg x 7 1\r\n!\r\n',
    'msg x 8 1\r\n!\r\n',
    // Line endings.
    'MSG x 7 1\n!\r\n',
    'MSG x 7 1\r!\r\n',
    'MSG x 7 1\rx\n!\r\n',
    'MSG x 7 1x\n!\r\n',
    '+OK\n\r\n',
    '+OK \r\n',
    'PING\n',
    'PING\r\n',
    'ping\r\n',
    '\n',
    '\r\n',
    'PONK\r\n',
  ];

  it.each(lines)('is parsed exactly as the client alone parses it: %j', (line) => {
    const wire = toBytes(message(ours, 'before') + line + message(theirs, 'behind') + message(ours, 'last') + '\r\n');
    for (let cut = 1; cut <= wire.length; cut += 1) {
      const [alone, together] = [makeVendorClient(), makeClient()];
      for (const { feed } of [alone, together]) {
        feed(wire.subarray(0, cut));
        if (cut < wire.length) feed(wire.subarray(cut));
      }
      expect(together.log, `cut at ${String(cut)}`).toEqual(alone.log);
      expect(together.nats.inbound?.toString('latin1')).toBe(alone.nats.inbound?.toString('latin1'));
    }
  });
});
