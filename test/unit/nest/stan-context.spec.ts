import { inspect } from 'node:util';
import { describe, expect, it } from 'vitest';

import { StanContext } from '../../../lib/index.js';
import { createStanContext } from '../../../lib/testing/index.js';
import { FakeMessage } from '../../support/fake-driver.js';

describe('a logged StanContext', () => {
  it('shows the event, but nothing of its connection', () => {
    const message = new FakeMessage('ticket', 7, 1e18, true, 2, Buffer.from('{}'), () => true, 'stan-headers/1 id=a');
    const connection: Record<string, unknown> = { url: 'nats://joe:secret@host' };
    connection.itself = connection;
    const delivery = { message: Object.assign(message, { connection }), ack: () => undefined, isSettled: () => false };
    const context = new StanContext(delivery);
    const shown = { subject: 'ticket', sequence: 7, timestamp: '2001-09-09T01:46:40.000Z', redeliveryCount: 2 };
    expect(JSON.parse(JSON.stringify(['data', context]))).toEqual(['data', expect.objectContaining(shown)]);
    expect(inspect(context, { depth: Infinity })).toContain("subject: 'ticket'");
    expect(inspect(context, { depth: Infinity })).not.toContain('secret');
  });
});

describe('a StanContext in a monitoring agent', () => {
  it('has a pattern, and does not look like an HTTP request', () => {
    const context = createStanContext({ subject: 'ticket', id: 'a' });
    expect([context.getPattern(), context.getMetadata()]).toEqual(['ticket', { id: 'a' }]);
    expect('headers' in context).toBe(false);
  });
});
