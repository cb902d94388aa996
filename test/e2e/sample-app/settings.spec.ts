// @module-tag slow
import { describe, expect, it } from 'vitest';
import { readShopOptions } from '../../../sample-app/playground/shop/shop-options.js';
import { readClientId, readDatabaseUrl, readHttpAddress } from '../../../sample-app/service/service-environment.js';

describe("the sample's environment variables", () => {
  const databaseUrl = 'postgres://shop@db/orders';

  it('are read without the quotes and whitespace of env files', () => {
    const env = {
      DATABASE_URL: `"${databaseUrl}"`,
      NATS_CLIENT_ID: 'orders-0\r',
      PORT: ' "3005"',
      HOST: '',
      BROKER: 'STAN',
    };
    expect(readDatabaseUrl('orders', env)).toBe(databaseUrl);
    expect(readClientId(env)).toEqual({ clientId: 'orders-0' });
    expect(readHttpAddress(3_002, env)).toEqual({ port: 3_005, host: '0.0.0.0' });
    const shop = readShopOptions([], { ...env, BROKER: ' JetStream', NATS_URL: ' ' });
    expect(shop).toMatchObject({ databaseUrl, port: 3_005, broker: 'jetstream', natsUrl: undefined, fresh: true });
  });

  it("are rejected with the variable's name if invalid", () => {
    expect(() => readDatabaseUrl('orders', { DATABASE_URL: ' ' })).toThrow('DATABASE_URL is missing');
    expect(() => readHttpAddress(3_002, { PORT: '0x10' })).toThrow('PORT must be');
  });

  it.each([
    [{}, 'stan'],
    [{ NATS_DRIVER: 'jetstream' }, 'jetstream'],
    [{ BROKER: 'jetstream' }, 'jetstream'],
    [{ NATS_DRIVER: 'stan', BROKER: 'jetstream' }, 'jetstream'],
    [{ NATS_DRIVER: 'jetstream', BROKER: 'stan' }, 'jetstream'],
  ])('%j select the broker %s', (env, broker) => {
    expect(readShopOptions([], env)).toMatchObject({ broker });
  });

  it.each(['NATS_DRIVER', 'BROKER'])('reject an unknown broker in %s', (name) => {
    expect(() => readShopOptions([], { [name]: 'kafka' })).toThrow(`${name} must be stan or jetstream`);
  });
});
