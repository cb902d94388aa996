import { ClientStan } from 'nestjs-stan';
import { StanAdmin } from 'nestjs-stan/admin';
import { jetstream } from 'nestjs-stan/jetstream';

import { startShipping } from '../clients/nest-service.mjs';
import { publishInWindow, uniqueName } from '../harness/meter.mjs';

const service = uniqueName();
let admin;

/** Times both actions on a running service whose control channel has `history` earlier messages. */
export async function pauseAndResume({ subject, ...setup }) {
  admin ??= await start({ subject, ...setup });
  const times = {};
  for (const action of ['pause', 'resume']) {
    const startedAt = performance.now();
    await admin[action]({ service, subject });
    times[`ms, ${action}`] = performance.now() - startedAt;
  }
  return times;
}

async function start({ broker, monitoring, subject, history }) {
  const { kind, url, clusterId } = broker;
  const connection = { servers: url, clusterId, ...(kind === 'jetstream' && { driver: jetstream() }) };
  // The first start creates the control channel, and the second records the service's subscriptions after the history.
  const startService = () => startShipping({ broker, output: subject, service }, () => undefined);
  const stop = await startService();
  await stop();
  const client = new ClientStan({ ...connection, clientId: uniqueName() });
  const publish = (done) => client.emitAsync(`${service}:control`, { version: 1, paused: [] }).then(() => done(), done);
  if (history > 0) await publishInWindow(history, 1_024, publish);
  await client.close();
  await startService();
  return new StanAdmin({ ...connection, monitoring });
}
