// @module-tag slow
import { describe, expect, it } from 'vitest';

import { checkDelivery } from '../../../../../lib/drivers/jetstream/delayed/check-delivery.js';
import { JetStreamApiError } from '../../../../../lib/drivers/jetstream/connection/jetstream-api.js';

describe('checkDelivery', () => {
  it.each([0, 1, 2])('checks the source of an event that falls due after %i requests', async (dueAfter) => {
    let requestCount = 0;
    const api = {
      findStream: async () => ({ config: { name: 'orders' } }),
      async getEvent(_stream, { next_by_subj: filter }) {
        const subject = requestCount >= dueAfter ? '_due.orders' : '_later.orders.id';
        requestCount += 1;
        if (!subject.startsWith(filter.split('.')[0])) throw new JetStreamApiError('no message found', 404, 10_037);
        return { message: { subject, seq: 1 } };
      },
    };
    const checked: string[] = [];
    const getSource = async (_target, subject) => {
      checked.push(subject);
      return {};
    };
    const check = { api, later: { config: { name: 'later' } }, version: '2.15.2', getSource };

    expect(await checkDelivery(check as never, 'orders')).toBe(true);
    expect(checked).toEqual(['orders']);
  });
});

describe('checkDelivery, at noon on the clock of the server', () => {
  const at = (time) => `2020-01-01T${time}Z`;
  const schedule = (pattern, storedAt = '11:00:00') => ({
    subject: '_later.orders.id',
    seq: 7,
    time: at(storedAt),
    hdrs: btoa(`NATS/1.0\r\nNats-Schedule: ${pattern}\r\n\r\n`),
  });
  const overdue = schedule(`@at ${at('11:59:30')}`);
  const dueEvent = (time) => ({ subject: '_due.orders', seq: 8, time: at(time) });

  /** Resolves with the error and its advice, if there is one. `stream` describes both streams. */
  function check(messages, { cluster = undefined as object | undefined, version = '2.15.2', ...stream } = {}) {
    const api = {
      findStream: async () => ({ config: { name: 'orders', ...stream }, cluster }),
      async getEvent(_stream, { seq, next_by_subj: filter }) {
        const message = messages.find((one) => one.seq >= seq && one.subject.startsWith(filter.split('.')[0]));
        if (message === undefined) throw new JetStreamApiError('no message found', 404, 10_037);
        return { message };
      },
    };
    const consumer = { config: { max_ack_pending: 20 }, delivered: { stream_seq: 0 }, ack_floor: { stream_seq: 0 } };
    const later = { config: { name: 'later', ...stream }, cluster, ts: at('12:00:00') };
    const setup = { api, later, version, getSource: async () => ({ consumer }) };
    return checkDelivery(setup as never, 'orders').then(
      () => undefined,
      (error: unknown) => `${String(error)}; ${(error as JetStreamApiError).classification.advice}`,
    );
  }

  it.each([
    ['alone', []],
    ['beside a newer event that was released', [dueEvent('11:59:59')]],
  ])('reports a schedule that is 30 s overdue, %s', async (_, others) => {
    expect(await check([overdue, ...others])).toContain(`not released event 7 of "later", due since ${at('11:59:30')}`);
  });

  it.each([
    ['is not due', schedule(`@at ${at('13:00:00')}`)],
    ['is 29 s overdue', schedule(`@at ${at('11:59:31')}`)],
    ['was just emitted with a time in the past', schedule(`@at ${at('08:00:00')}`, '11:59:59')],
    ['repeats', schedule('@every 2h')],
  ])('accepts a schedule that %s', async (_, message) => {
    expect(await check([message])).toBeUndefined();
  });

  describe.each([
    ['later', overdue],
    ['orders', dueEvent('11:59:00')],
  ])('if an event is stuck in "%s"', (name, message) => {
    it.each([
      ['three replicas', { num_replicas: 3 }, `run "nats stream cluster step-down ${name}";`],
      ['three replicas on 2.14', { num_replicas: 3, version: '2.14.5' }, `${name}", but first check that the stream`],
      ['one server', { cluster: { leader: 'NDJ4' } }, ' restart the server;'],
      ['one replica in a cluster', { cluster: { name: 'eu', leader: 'nats-1' } }, 'restart the server "nats-1";'],
      ['one server and a max_age', { max_age: 1 }, 'first remove the max_age of "later"'],
    ])('says how to release it with %s', async (_, stream, advice) => {
      expect(await check([message], stream)).toContain(advice);
    });
  });
});
