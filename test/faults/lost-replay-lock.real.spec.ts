import { StanAdmin } from 'nestjs-stan/admin';
import { expect, it } from 'vitest';
import { StanMonitoring } from '../../lib/stan-monitoring/index.js';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { createDeadLetterBytes } from '../support/dead-letters.js';
import { connectRawClient } from '../support/raw-client.js';
import { startRealServer } from '../support/real-server.js';
import { startTcpProxy } from '../support/tcp-proxy.js';
import { latch } from '../support/wait.js';

it('a replay that has lost its lock repeats only one batch, and finishes the entries that are still open', async () => {
  const server = await startRealServer();
  const { clusterId, monitoringUrl: monitoring } = server;
  const proxy = await startTcpProxy(() => server.port);
  const connect = (servers: string) => {
    const admin = new StanAdmin({ servers, clusterId, monitoring, limits: { timeMs: 60_000 } });
    cleanUpAfterTest(() => admin.close());
    return admin.deadLetters;
  };
  const queue = 'orders:dead';
  const client = await connectRawClient({ url: server.url, clusterId, driver: undefined });
  cleanUpAfterTest(() => client.close());
  // A batch has one subject, so each entry is a batch.
  const subjects = ['a', 'b', 'c', 'd', 'e'];
  for (const subject of subjects) await client.publish(queue, createDeadLetterBytes({ subject }));

  const stalled = latch();
  const onProgress = (done: number) => {
    if (done !== 1 || stalled.isOpen()) return;
    proxy.swallow();
    stalled.open();
  };
  const first = connect(proxy.url).replay({ queue, all: true, target: 'subject', onProgress });
  await stalled.promise;
  expect(await connect(server.url).replay({ queue, upTo: 4, target: 'subject' })).toMatchObject({ done: 3 });
  proxy.restore();

  expect(await first).toMatchObject({ done: 3, remaining: 0, warnings: [expect.stringContaining('finished 2 of')] });
  const channels = new StanMonitoring({ url: monitoring });
  const counts = await Promise.all(subjects.map(async (subject) => (await channels.channelz(subject))?.msgs));
  expect(counts).toEqual([1, 2, 1, 1, 1]);
});
