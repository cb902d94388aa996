// Behaviour, not speed: what happens to the same service on each JetStream transport when something fails.
import { setTimeout as sleep } from 'node:timers/promises';

const createEvents = (count, fields) => Array.from({ length: count }, (_, id) => ({ id, ...fields }));

export default [
  scenario('server-killed', 'server killed during 2,000 publishes', ['failed', 'stored'], async ({ call, broker }) => {
    await call('publish', { events: createEvents(2_000), returnAfter: 500 });
    await broker.restart(1_000);
    return { failed: await call('countFailedPublishes'), stored: await countStored(broker) };
  }),

  scenario('handler-throws', 'handler throws on its first attempt', ['handled'], async ({ call, waitFor }) => {
    await call('serve');
    await call('publish', { events: createEvents(1, { failsOnce: true }) });
    const { handled } = await waitFor(({ handled }) => handled.length > 0);
    return { handled: handled.length };
  }),

  scenario('process-killed', 'process killed during 100 events', ['handled'], async ({ call, waitFor, kill }) => {
    await call('serve');
    await call('publish', { events: createEvents(100, { workMs: 100 }) });
    await waitFor(({ started }) => started.length >= 20);
    const before = await call('freeze');
    await kill();
    await call('serve');
    const count = ({ handled }) => new Set([...before.handled, ...handled]).size;
    return { handled: count(await waitFor((progress) => count(progress) === 100)) };
  }),

  scenario('slow-handler', 'handler takes 5 s, ack wait is 2 s', ['starts'], async ({ call }) => {
    await call('serve');
    await call('publish', { events: createEvents(1, { workMs: 5_000 }) });
    await sleep(11_000);
    return { starts: (await call('getProgress')).started.length };
  }),

  scenario('same-id', 'two events published with the same id', ['stored'], async ({ call, broker }) => {
    await call('publish', { events: createEvents(2), id: 'order-1' });
    return { stored: await countStored(broker) };
  }),
];

function scenario(name, title, metrics, play) {
  return {
    name: `jetstream/faults/${name}`,
    title,
    rounds: 1,
    warmUp: false,
    onlyByName: true,
    rows: metrics.map((metric) => ({ metric, baseline: 'other transport' })),
    setup: (env) => async (client) => {
      const broker = await env.broker('jetstream', { store: 'file' });
      const target = { client, broker: broker.address, subject: await broker.createSubject() };
      const call = (operation, args) => env.call(client, 'faults', operation, { ...target, ...args });
      // Resolves with the progress once the condition holds, or after 20 s.
      const waitFor = async (condition) => {
        for (const deadline = performance.now() + 20_000; ; await sleep(50)) {
          const progress = await call('getProgress');
          if (condition(progress) || performance.now() > deadline) return progress;
        }
      };
      return play({ broker, call, waitFor, kill: () => env.killWorker(client, 'faults') });
    },
  };
}

async function countStored({ monitoringUrl }) {
  return (await (await fetch(`${monitoringUrl}/jsz`)).json()).messages;
}
