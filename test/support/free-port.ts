import { randomInt } from 'node:crypto';
import { createServer } from 'node:net';

const rangeSize = 2_000;
/** Each vitest worker has its own range, so that none takes the port of another worker's server while that is down. */
const firstPort = 12_000 + (Number(process.env['VITEST_POOL_ID'] ?? 0) % 10) * rangeSize;
/** The servers on these ports may be down for a restart too. */
const recentPorts: number[] = [];

/**
 * A port on 127.0.0.1 that nobody listens on, from below the ephemeral range: no outgoing connection can take it while
 * a server is being restarted on it, and a client that dials it meanwhile cannot connect to itself.
 * Two test runs at the same time may still get the same port, so a caller that cannot bind it has to ask again.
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
