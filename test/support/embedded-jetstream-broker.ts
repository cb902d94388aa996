import { StanBroker } from 'nestjs-stan/broker';
import { jetstream } from 'nestjs-stan/jetstream';
import type { BrokerFeatures, TestBroker, TestBrokerOptions } from './brokers.js';
import { cleanUpAfterTest } from './cleanup.js';
import { freePort } from './free-port.js';
import { createJetStreamMonitor } from './jetstream-broker.js';

/** Starts the embedded JetStream behind the same interface as a real server. */
export async function startEmbeddedJetStream(
  features: BrokerFeatures,
  options: TestBrokerOptions,
): Promise<TestBroker> {
  const { clusterId = 'test-cluster', clock = 'virtual', maxMessages, persistent = true } = options;
  const broker = await StanBroker.start({
    jetstream: true,
    clock,
    // Not port 0: an ephemeral port could be taken by a connection of this very process while the broker is down.
    port: await freePort(),
    monitoringPort: 0,
  });
  const test: TestBroker = {
    name: 'embedded-jetstream',
    features,
    clusterId,
    driver: jetstream({ stream: { ...(maxMessages !== undefined && { maxMessages }) } }),
    cliEnv: { NATS_DRIVER: 'jetstream' },
    port: broker.port,
    url: broker.url,
    monitoringUrl: broker.monitoringUrl ?? '',
    facts: createJetStreamMonitor(() => [broker.monitoringUrl ?? '']),
    hasVirtualClock: clock === 'virtual',
    embedded: broker,
    advance: async (ms) => (clock === 'virtual' ? broker.advance(ms) : undefined),
    restart: ({ state = persistent ? 'kept' : 'lost' } = {}) =>
      broker.restart({ state: state === 'kept' ? 'keep' : 'lose' }),
    kill: () => broker.stop(),
    freeze: async () => broker.faults.freeze(),
    thaw: () => broker.faults.unfreeze(),
    close: () => broker.close(),
  };
  cleanUpAfterTest(() => test.close());
  return test;
}
