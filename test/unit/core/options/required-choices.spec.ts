import { broadcast, durableQueue } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { describe, expect, it } from 'vitest';
import { resolveServerOptions } from '../../../../lib/core/options/resolve-server.js';
import { stanOptionNames } from '../../../../lib/drivers/stan/stan-option-names.js';
import { toSubscribable } from '../../../../lib/nest/handlers/subscribable-handler.js';

/** The message with which the handler fails the start, if it does. */
function check(options, server = {}): string | undefined {
  const handler = { pattern: 'placed', name: 'Orders.placed', isEventHandler: true, callback: () => 0, options };
  const resolved = resolveServerOptions({ clusterId: 'shop', clientId: 'orders-0', ...server }, stanOptionNames);
  try {
    toSubscribable(handler, 0, resolved);
    return undefined;
  } catch (error) {
    expect(error).toMatchObject({ code: 'STAN_INVALID_OPTION' });
    return error.message;
  }
}

describe('a handler without a durable', () => {
  it.each([{}, { queueGroup: 'orders' }, { durableName: undefined }])('fails the start with %j', (options) => {
    expect(check(options)).toMatch(/^option "durableName" of Orders.placed [^;]*; set the option service/);
  });

  it('says that the advised service would start at the oldest event', () => {
    expect(check({})).toContain("starts at the oldest stored event, unless you set startAt: 'new'");
  });

  it.each([{ durableName: false }, { queueGroup: false }, broadcast(), { startAt: 'new' }, durableQueue('orders')])(
    'starts if the handler or its server has %j',
    (subscription) => {
      expect([check(subscription), check({}, { subscription })]).toEqual([undefined, undefined]);
    },
  );
});

describe('a lane in a queue group', () => {
  const lane = String;
  const onJetStream = { service: 'orders', driver: jetstream() };

  it('fails the start, and explains both values of singleActive', () => {
    expect(check({ lane }, onJetStream)).toMatch(/"singleActive" of Orders.placed.*singleActive: true.*: false/);
  });

  it.each([
    ['on STAN', {}, { service: 'orders' }],
    ['without a durable', { durableName: false }, onJetStream],
    ['with an ack before the run', { ackMode: 'onDelivery' }, onJetStream],
  ])('is not offered singleActive: true %s', (_name, options, server) => {
    const message = check({ lane, ...options }, server);
    expect(message).toMatch(/version.*singleActive: false/);
    expect(message).not.toContain('true');
  });

  it.each([
    { singleActive: true },
    { singleActive: false },
    { version: { stream: 'order', key: String, version: Number } },
    { queueGroup: false },
    broadcast(),
  ])('starts if the handler or its server has %j', (subscription) => {
    expect(check({ lane, ...subscription }, onJetStream)).toBeUndefined();
    expect(check({ lane }, { ...onJetStream, subscription })).toBeUndefined();
  });
});
