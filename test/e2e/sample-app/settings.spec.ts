import { describe, expect, it } from 'vitest';
import { readShopOptions } from '../../../sample-app/playground/shop/shop-options.js';
import { readServiceEnvironment } from '../../../sample-app/service/service-environment.js';

describe("the sample's environment variables", () => {
  const databaseUrl = 'postgres://shop@db/orders';

  it('are read without the quotes and whitespace of env files', () => {
    const env = {
      DATABASE_URL: `"${databaseUrl}"`,
      NATS_CLUSTER_ID: 'shop\r',
      PORT: ' "3005"',
      HOST: '',
      BROKER: 'STAN',
    };
    const expected = { databaseUrl, clusterId: 'shop', port: 3_005, host: '0.0.0.0' };
    expect(readServiceEnvironment('orders', env)).toMatchObject(expected);
    const shop = readShopOptions([], { ...env, BROKER: ' JetStream', NATS_URL: ' ' });
    expect(shop).toMatchObject({ databaseUrl, port: 3_005, broker: 'jetstream', natsUrl: undefined, fresh: true });
  });

  it.each([
    [{ DATABASE_URL: ' ' }, /DATABASE_URL is missing/],
    [{ DATABASE_URL: databaseUrl, PORT: '0x10' }, /PORT must be/],
  ])("are rejected with the variable's name if invalid: %j", (env, message) => {
    expect(() => readServiceEnvironment('orders', env)).toThrow(message);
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
