import { describe, expect, it } from 'vitest';

import { createStanClient, disablePingTimer } from '../../../../lib/drivers/stan/stan-client.js';
import type { StanClient } from '../../../../lib/drivers/stan/vendor-internals.js';
import { ScriptedClient } from './scripted-client.js';

describe("the vendor's client", () => {
  it('is created with the cluster id, client id and options', () => {
    const client = new ScriptedClient();
    const given: unknown[] = [];
    const options = { url: 'nats://127.0.0.1:4222' };
    const made = createStanClient('test-cluster', 'orders', options, (...parameters) => {
      given.push(...parameters);
      return client;
    });
    expect(made).toBe(client);
    expect(given).toEqual(['test-cluster', 'orders', options]);
    expect(client.closeCount).toBe(0);
  });

  it.each([
    [{ removeAck: undefined }, /^node-nats-streaming 0\.3\.2: Stan\.removeAck must be a function.*install \S+ 0\.3\.2/],
    [{ nc: {} }, /^nats 1\.4\.\d+: Client\.options must be an object, got undefined; install nats 1\.4\.12/],
  ])('is rejected and closed if it lacks an internal, with the version to install: %j', (change, message) => {
    const client = Object.assign(new ScriptedClient(), change);
    expect(() => createStanClient('test-cluster', 'orders', {}, () => client)).toThrow(
      expect.objectContaining({ code: 'STAN_INCOMPATIBLE_DEPENDENCY', message: expect.stringMatching(message) }),
    );
    expect(client.closeCount).toBe(1);
    // It may still fail to connect, and an unhandled error event would end the process.
    expect(client.emit('error', new Error('Could not connect'))).toBe(true);
  });

  it('keeps no ping timer after it is closed, however often one is set', () => {
    const client = new ScriptedClient() as unknown as StanClient;
    disablePingTimer(client);
    disablePingTimer(client);
    Object.assign(client, { pingTimer: setTimeout(() => undefined, 60_000) });
    expect(client.pingTimer).toBeUndefined();
  });
});
