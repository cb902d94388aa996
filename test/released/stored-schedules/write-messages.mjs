/**
 * In a built checkout of a release, `node PATH/write-messages.mjs NAME` records the last message that a service with three
 * cron jobs has published on each subject. `jobs` has run, `jobs.yearly` has not, and `jobs.off` is switched off.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { entry, main, service, until } from '../support.mjs';

const [, , name] = process.argv;
const { StanCron } = await entry('.');
const { StanBroker } = await entry('./broker');
const { MemoryEventStore } = await entry('./testing');

await main(async () => {
  const broker = await StanBroker.start({ port: 0 });
  const messages = {};
  broker.observe(({ type, channel, data, reply }) => {
    if (type === 'published' && /^jobs|:cron-schedules$/.test(channel))
      messages[channel] = { data: Buffer.from(data).toString(), headerText: reply };
  });
  const run = () => undefined;
  const { close } = await service(
    {
      service: 'billing',
      servers: broker.url,
      clusterId: broker.clusterId,
      store: new MemoryEventStore(),
      schedules: { 'jobs.off': false },
    },
    {
      often: [StanCron('jobs', '* * * * * *'), run],
      yearly: [StanCron('jobs.yearly', '0 9 1 1 *', { timeZone: 'Europe/Berlin' }), run],
      off: [StanCron('jobs.off', '0 2 * * *'), run],
    },
  );
  const hasPosition = () => messages['billing:cron-schedules']?.data.includes('positionsMs');
  if (!(await until(hasPosition))) throw new Error('no position was stored');
  await close();
  await broker.close();
  writeFileSync(join(import.meta.dirname, `${name}.json`), `${JSON.stringify(messages, undefined, 2)}\n`);
});
