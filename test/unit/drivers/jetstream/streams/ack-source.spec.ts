import { describe, expect, it } from 'vitest';
import { AckSource } from '../../../../../lib/drivers/jetstream/streams/ack-source.js';

const isPlain = (source: AckSource, ack: string) => source.hasSentPlain(Buffer.from(`--${ack}--`), 2, ack.length + 2);

describe('the acks of a stream', () => {
  it.each([
    ['nats-server 2.10', '{"stream":"SHOP", "seq":', ''],
    ['nats-server 2.15', '{"stream":"SHOP","seq":', ''],
    ['a JetStream with a domain', '{"stream":"SHOP", "domain":"hub", "seq":', 'hub'],
  ])('are recognized by their prefix after the first one is parsed: %s', (_, start, domain) => {
    const source = new AckSource('SHOP', domain);
    expect(isPlain(source, `${start}7}`)).toBe(false);
    source.learnFrom(Buffer.from(`${start}7,"duplicate": true}`));
    expect(isPlain(source, `${start}7}`)).toBe(false);
    source.learnFrom(Buffer.from(`${start}7}`));
    expect(
      ['8}', '1234567}', '8,"duplicate": true}', '}', '', 'x}'].map((end) => isPlain(source, start + end)),
    ).toEqual([...[true, true, false, false, false, false]]);
    expect(isPlain(source, `${start.replace('SHOP', 'SHIP')}8}`)).toBe(false);
  });

  it('are distinguished from those of another stream or domain, although a rejection names no domain', () => {
    const source = new AckSource('SHOP', 'hub');
    expect(source.hasSent({ stream: 'SHOP', domain: 'hub', seq: 1 })).toBe(true);
    expect(source.hasSent({ stream: 'SHOP', domain: 'leaf', seq: 1 })).toBe(false);
    expect(source.hasSent({ stream: 'SHOP', seq: 1 })).toBe(false);
    expect(source.hasSent({ stream: 'SHIP', domain: 'hub', seq: 1 })).toBe(false);
    expect(source.hasSent({ stream: 'SHOP', error: { code: 503 } })).toBe(true);
    expect(new AckSource('SHOP', undefined).hasSent({ stream: 'SHOP', domain: 'leaf', seq: 1 })).toBe(true);
  });
});
