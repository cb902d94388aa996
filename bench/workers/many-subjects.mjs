import { ClientStan } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';

import { getRetainedBytes, measure, publishInWindow, uniqueName } from '../harness/meter.mjs';

/** The heap is compared before and after the measured events, with the client still connected. */
export async function publish({ broker, count, isOneSubject }) {
  const stream = uniqueName();
  const driver = jetstream({ declare: [{ name: stream, subjects: [`${stream}.>`] }] });
  const client = new ClientStan({ servers: broker.url, clientId: stream, driver });
  const oneSubject = `${stream}.all.created`;
  const emitAll = (firstId, total) =>
    publishInWindow(total, 1_024, (done, index) => {
      const id = firstId + index;
      client.emitAsync(isOneSubject ? oneSubject : `${stream}.${id}.created`, { id }).then(() => done(), done);
    });
  // Warms up the JIT, whose code counts as heap.
  await emitAll(count, count / 20);
  const before = getRetainedBytes();
  const figures = await measure(count, () => emitAll(0, count));
  const growth = Math.max(0, getRetainedBytes() - before) / 2 ** 20;
  await client.unwrap().request(`$JS.API.STREAM.DELETE.${stream}`, '', { timeout: 60_000 });
  await client.close();
  return { ...figures, 'heap growth in MB': growth };
}
