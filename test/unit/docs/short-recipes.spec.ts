// @module-tag slow
import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Controller } from '@nestjs/common';
import { MessagePattern } from '@nestjs/microservices';
import { describe, expect, it, vi } from 'vitest';
import { ClientStan, StanModule } from 'nestjs-stan';
import { MemoryEventStore } from 'nestjs-stan/testing';
import { listenerFor } from '../../support/contract.js';
import { createService, importCode, root, startModule } from './examples.js';

const page = readFileSync(join(root, 'docs/start/recipes.md'), 'utf8');
const readCode = (heading) => /```ts\n(.*?)```/s.exec(page.split(`## ${heading}\n`)[1])[1];
const start = (controller, options) =>
  startModule(
    createService({ imports: [StanModule.forRoot({ service: 'orders', ...options })], controllers: [controller] }),
  );

describe('docs/start/recipes.md', () => {
  async function receiveCloudEvents(envelopes) {
    const { deserializer } = await importCode(readCode('CloudEvents'));
    const handled = [];
    const listener = listenerFor('order.placed', { inbox: { id: 'header' } }, (data) => void handled.push(data));
    const harness = await start(listener, { deserializer, store: new MemoryEventStore() });
    for (const [index, envelope] of envelopes.entries()) {
      await harness.get(ClientStan).emitAsync('order.placed', { type: 'order.placed', data: index, ...envelope });
      await harness.acked('order.placed', undefined, { times: index + 1 });
    }
    return { handled, deadLetters: harness.facts('emitted', 'orders:dead').length };
  }

  it('skips a CloudEvent only if both its source and its id are repeated', async () => {
    const envelopes = ['/shop', '/app', '/shop'].map((source) => ({ source, id: '1' }));
    expect(await receiveCloudEvents(envelopes)).toEqual({ handled: [0, 1], deadLetters: 0 });
  });

  it('dead-letters a CloudEvent without an id', async () => {
    expect(await receiveCloudEvents([{ source: '/shop' }])).toEqual({ handled: [], deadLetters: 1 });
  });

  it('encrypts an event, but neither a request nor its reply', async () => {
    const keys = `const keys = [Buffer.from('${randomBytes(32).toString('hex')}', 'hex')];`;
    const { serializer, deserializer } = await importCode(readCode('Encrypted payloads').replace(/^declare .*/m, keys));
    const [serialize, deserialize] = [vi.spyOn(serializer, 'serialize'), vi.spyOn(deserializer, 'deserialize')];
    @Controller()
    class Cards {
      @MessagePattern('card.get')
      get() {
        return 'secret';
      }
    }
    const harness = await start(Cards, { serializer, deserializer, answerRequests: true });
    const client = harness.get(ClientStan);
    expect(await client.sendAsync('card.get', 'secret')).toBe('secret');
    expect([serialize.mock.calls, deserialize.mock.calls]).toEqual([[], []]);

    await client.emitAsync('card.saved', 'secret');
    expect(serialize.mock.results[0].value.includes('secret')).toBe(false);
  });
});
