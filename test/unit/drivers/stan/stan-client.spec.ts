import { describe, expect, it } from 'vitest';

import { IncompatibleDependencyError } from '../../../../lib/core/errors/options.js';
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

  it('is rejected and closed if it lacks an internal that the driver requires', () => {
    const client = new ScriptedClient();
    Object.assign(client, { removeAck: undefined });
    expect(() => createStanClient('test-cluster', 'orders', {}, () => client)).toThrow(IncompatibleDependencyError);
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
