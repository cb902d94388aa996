import { StanAdmin } from 'nestjs-stan/admin';
import { jetstream } from 'nestjs-stan/jetstream';
import { it } from 'vitest';
import { followAdvice, startBystander } from '../support/advice.js';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { startJetStreamCluster } from '../support/jetstream-topologies.js';

it('the command that doctor advises ends "single-replica", and a service on that stream keeps its position', async () => {
  const subject = 'paid';
  const { url } = await (await startJetStreamCluster(subject)).leader();
  const broker = { url, clusterId: 'none', driver: jetstream({ stream: { replicas: 1 } }) };
  const admin = new StanAdmin({ servers: url, driver: broker.driver });
  cleanUpAfterTest(() => admin.close());
  const bystander = await startBystander(broker, subject);
  await bystander.emit(1, 2);
  await followAdvice(broker, admin, { rule: 'single-replica', subject });
  await bystander.expectEachEventOnce();
}, 120_000);
