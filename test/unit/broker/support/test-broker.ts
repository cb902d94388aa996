import { StanBroker } from 'nestjs-stan/broker';
import type { StanBrokerOptions } from 'nestjs-stan/broker';
import { onTestFinished } from 'vitest';

/** An in-memory broker on a virtual clock, scoped to the current test. */
export async function startBroker(options: StanBrokerOptions = {}): Promise<StanBroker> {
  const broker = await StanBroker.start({ port: false, clock: 'virtual', ...options });
  onTestFinished(() => broker.close());
  return broker;
}
