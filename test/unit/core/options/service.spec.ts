import { expect, it } from 'vitest';
import { serviceDefaults } from '../../../../lib/core/options/service.js';

const server = { service: 'orders', subscription: {} };
const queue = { queueGroup: 'orders', durableName: 'orders', startAt: 'first' };

it('a service gives its handlers a durable queue, retries, a delivery limit and dead letters', () => {
  expect(serviceDefaults(server, 'tickets', {})).toEqual({
    ...queue,
    retry: {},
    maxDeliveries: 10,
    sparesOutages: true,
    deadLetter: { subject: 'orders:dead' },
  });
  expect(serviceDefaults({ service: undefined, subscription: {} }, 'tickets', {})).toEqual({});
});

it('service defaults are dropped for a handler whose options conflict with them', () => {
  expect(serviceDefaults(server, 'tickets', { ackMode: 'onDelivery' })).toEqual(queue);
  expect(serviceDefaults(server, 'tickets', { ackMode: 'onArrival' })).toEqual(queue);
  expect(serviceDefaults({ ...server, subscription: { ackMode: 'onDelivery' } }, 'tickets', {})).toEqual(queue);
  expect(serviceDefaults(server, 'orders:dead', {})).toEqual({ ...queue, retry: {} });
});
