// Checks for code that was written for the client of Nest's NATS transport.
import { Logger } from '@nestjs/common';
import { NatsRecord } from '@nestjs/microservices';
import { ClientStan } from 'nestjs-stan';
import { of } from 'rxjs';
import { expect, it, vi } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { FakeDriver } from '../../support/fake-driver.js';

function createClient(Client: typeof ClientStan, options = {}) {
  const warn = vi.spyOn(Logger.prototype, 'warn').mockReturnValue();
  cleanUpAfterTest(() => warn.mockRestore());
  const client = new Client(
    { clusterId: 'shop', clientId: 'gateway', ...options },
    () => new FakeDriver({ acksAtOnce: true }),
  );
  cleanUpAfterTest(() => client.close());
  return { client, warn };
}

it.each([
  ['text', (packet) => JSON.stringify(packet)],
  ['bytes', (packet) => Buffer.from(JSON.stringify(packet))],
  ['the packet', (packet) => packet],
])('refuses a NatsRecord if the serializer returns %s', async (_, serialize) => {
  const { client } = createClient(ClientStan, { serializer: { serialize } });
  await expect(client.emitAsync('placed', new NatsRecord(1))).rejects.toThrow(/NatsRecord.*StanRecordBuilder/);
});

it.each(['dispatchEvent', 'publish'])('warns if a subclass overrides %s(), which is never called', (name) => {
  class Gateway extends ClientStan {}
  Object.assign(Gateway.prototype, { [name]: vi.fn() });
  expect(createClient(Gateway).warn).toHaveBeenCalledExactlyOnceWith(
    expect.stringContaining(`Gateway overrides ${name}()`),
  );
});

it.each(['serializeResponse', 'serializeError'])('warns if a subclass overrides %s() without replyHooks', (hook) => {
  class Gateway extends ClientStan {}
  expect(createClient(Gateway).warn).not.toHaveBeenCalled();
  Object.assign(Gateway.prototype, { [hook]: vi.fn() });
  for (const replyHooks of [true, false]) expect(createClient(Gateway, { replyHooks }).warn).not.toHaveBeenCalled();
  expect(createClient(Gateway).warn).toHaveBeenCalledExactlyOnceWith(
    expect.stringContaining(`Gateway overrides ${hook}(), which ClientStan calls only with replyHooks: true`),
  );
});

it("publish() sends through a subclass's send()", () => {
  class Gateway extends ClientStan {
    send = (pattern) => of(`reply to ${pattern}`);
  }
  const callback = vi.fn();
  createClient(Gateway).client.publish({ pattern: 'seat', data: 1 }, callback);
  expect(callback.mock.calls).toEqual([[{ response: 'reply to seat' }], [{ isDisposed: true }]]);
});
