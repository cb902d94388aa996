import { randomInt } from 'node:crypto';
import { createServer } from 'node:net';

const rangeSize = 2_000;
/** Each vitest worker has its own range, so that none takes the port of another worker's server while that is down. */
const firstPort = 12_000 + (Number(process.env['VITEST_POOL_ID'] ?? 0) % 10) * rangeSize;
/** The servers on these ports may be down for a restart too. */
const recentPorts: number[] = [];

/**
 * Returns a free port on 127.0.0.1 below the ephemeral range, so that no outgoing connection takes it during a server
 * restart and no client connects to itself. Concurrent test runs may still pick the same port, so retry if binding
 * fails.
 */
export async function freePort(): Promise<number> {
  for (;;) {
    const port = firstPort + randomInt(rangeSize);
    if (recentPorts.includes(port)) continue;
    if (recentPorts.push(port) > rangeSize / 4) recentPorts.shift();
    if (await canBind(port)) return port;
  }
}

function canBind(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const probe = createServer();
    probe.once('error', () => resolve(false));
    probe.listen({ port, host: '127.0.0.1', exclusive: true }, () => probe.close(() => resolve(true)));
  });
}
