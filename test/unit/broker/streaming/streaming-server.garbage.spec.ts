// @module-tag slow
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { nextTurn } from '../../../support/wait.js';
import { encode, StanPeer } from '../support/stan-peer.js';
import { NatsPeer } from '../support/nats-peer.js';
import { startBroker } from '../support/test-broker.js';

const mebibyte = 2 ** 20;

const subjects = [
  '_STAN.discover.test-cluster',
  '_STAN.discover.test-cluster.pings',
  '_STAN.pub.test-cluster.x',
  '_STAN.sub.test-cluster',
  '_STAN.unsub.test-cluster',
  '_STAN.subclose.test-cluster',
  '_STAN.close.test-cluster',
];

const requests = [
  encode('ConnectRequest', { clientId: 'fuzz', heartbeatInbox: 'hb.fuzz', protocol: 1, connId: Buffer.from('c') }),
  encode('PubMsg', { clientId: 'victim', guid: 'g', subject: 'y', data: Buffer.from('data') }),
  encode('SubscriptionRequest', { clientId: 'victim', subject: 'y', inbox: 'in', maxInFlight: 5, ackWaitInSecs: 5 }),
  encode('UnsubscribeRequest', { clientId: 'victim', subject: 'y', inbox: 'in' }),
  encode('CloseRequest', { clientId: 'victim' }),
];

describe('malformed input', () => {
  it('on any server subject does not affect other clients', async () => {
    const broker = await startBroker({ monitoringPort: 0 });
    const good = await StanPeer.connected('good', broker);
    const subscription = await good.subscribe('x', { ackWaitSecs: 30 });
    const bad = NatsPeer.to(broker);
    await fc.assert(
      fc.property(
        fc.constantFrom(...subjects, subscription.ackInbox),
        fc.uint8Array({ maxLength: 300 }),
        async (subject, bytes) => {
          bad.publish(subject, bytes, 'reply');
          await bad.flush();
        },
      ),
      { numRuns: 300 },
    );
    expect(await good.publish('x', 'still here')).toBe('');
    expect(subscription.messages.at(-1)).toMatchObject({ data: 'still here' });
    const held = (await (await fetch(`${broker.monitoringUrl}/streaming/serverz`)).json()) as object;
    expect(held, 'garbage leaves nothing behind').toMatchObject({
      clients: 1,
      channels: 1,
      subscriptions: 1,
      total_msgs: 1,
    });
  });

  it('from mutated requests does not affect other clients', async () => {
    const broker = await startBroker();
    const good = await StanPeer.connected('good', broker);
    await StanPeer.connected('victim', broker);
    const bad = NatsPeer.to(broker);
    const change = fc.array(fc.tuple(fc.nat(200), fc.integer({ min: 0, max: 255 })), { minLength: 1, maxLength: 4 });
    await fc.assert(
      fc.property(
        fc.constantFrom(...subjects),
        fc.constantFrom(...requests),
        change,
        async (subject, request, changes) => {
          const bytes = Buffer.from(request);
          for (const [at, value] of changes) bytes[at % bytes.length] = value;
          bad.publish(subject, bytes, 'reply');
          await bad.flush();
        },
      ),
      { numRuns: 500 },
    );
    await broker.advance('10m');
    expect((await good.connect()).get('error')).toMatch(/^$|already registered/);
    expect(await good.publish('x')).toBe('');
  });

  it('on the wire closes only its own connection', async () => {
    const broker = await startBroker();
    const good = await StanPeer.connected('good', broker);
    await fc.assert(
      fc.property(fc.array(fc.uint8Array({ minLength: 1, maxLength: 500 }), { maxLength: 10 }), async (chunks) => {
        const bad = NatsPeer.to(broker);
        for (const chunk of chunks) bad.send(Buffer.from(chunk));
        await good.nats.flush();
        bad.destroy();
      }),
      { numRuns: 200 },
    );
    expect(await good.publish('x')).toBe('');
  });

  it.each([
    ['an endless line', 'PUB ', 'maximum control line exceeded'],
    ['a payload that exceeds its declared size', 'PUB x 1024\r\n', 'Unknown Protocol Operation'],
    ['a payload with a huge declared size', 'PUB x 100000000\r\n', 'Maximum Payload Violation'],
  ])('with %s uses bounded memory', async (_what, start, error) => {
    const broker = await startBroker({ maxPayloadBytes: 1_024 });
    const good = await StanPeer.connected('good', broker);
    const flood = NatsPeer.to(broker);
    await flood.flush();
    const bytesBefore = measureBufferBytes();
    flood.send(start);
    for (let sent = 0; sent < 32 && !flood.isEnded; sent += 1) {
      flood.send(Buffer.alloc(mebibyte, 'A'));
      await nextTurn();
    }
    expect(measureBufferBytes() - bytesBefore).toBeLessThan(8 * mebibyte);
    await flood.ended();
    expect(flood.errors).toEqual([`-ERR '${error}'`]);
    expect(await good.publish('x')).toBe('');
  });

  it('from a client that never reads gets it disconnected as a slow consumer', async () => {
    const broker = await startBroker({ port: 0, clock: 'real', maxPendingBytes: 300_000 });
    const { connect } = await import('node:net');
    const lazy = connect(broker.port, '127.0.0.1');
    lazy.pause();
    lazy.on('error', () => undefined);
    lazy.write('SUB flood 1\r\n');
    const talker = NatsPeer.to(broker);
    for (let i = 0; i < 500 && !lazy.destroyed; i += 1) {
      talker.publish('flood', Buffer.alloc(200_000));
      await talker.flush();
    }
    lazy.resume();
    await new Promise<void>((resolve) => lazy.once('close', () => resolve()));
    await talker.flush();
  });
});

function measureBufferBytes(): number {
  setFlagsFromString('--expose-gc');
  // V8 frees buffers in the background, and finishes that before its next collection.
  runInNewContext('gc(); gc()');
  return process.memoryUsage().arrayBuffers;
}
