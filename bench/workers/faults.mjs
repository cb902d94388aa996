import { setTimeout as sleep } from 'node:timers/promises';

import { loadClient } from '../clients/index.mjs';

const [started, handled] = [[], []];
let failedCount = 0;
let publishing;
let isFrozen = false;

/** Starts a service with an ack wait of 2 s and otherwise default options. */
export async function serve({ client, broker, subject }) {
  const { subscribe } = await loadClient(client, broker);
  const options = { subjects: [subject], handler: 'io', group: subject, ackWaitMs: 2_000 };
  await subscribe(broker, options, async ({ id, workMs = 0, failsOnce = false }) => {
    const isFirst = !started.includes(id);
    started.push(id);
    await sleep(workMs);
    if (isFrozen) await new Promise(() => undefined);
    if (failsOnce && isFirst) throw new Error('the first attempt fails on purpose');
    handled.push(id);
  });
}

export function getProgress() {
  return { started, handled };
}

/** Keeps handlers from finishing, so that the progress is still exact when the process is killed. */
export function freeze() {
  isFrozen = true;
  return getProgress();
}

/** Publishes 50 events at a time. Returns once `returnAfter` events are settled, and continues in the background. */
export async function publish({ client, broker, subject, events, id, returnAfter = events.length }) {
  const { publishAsync } = await (await loadClient(client, broker)).createPublisher(broker);
  const queue = [...events];
  let settled = 0;
  await new Promise((resolve) => {
    const loop = async () => {
      while (queue.length > 0) {
        await publishAsync(subject, queue.shift(), id).catch(() => (failedCount += 1));
        if ((settled += 1) === returnAfter) resolve();
        // Leaves time to kill the server in the middle.
        if (returnAfter < events.length) await sleep(10);
      }
    };
    publishing = Promise.all(Array.from({ length: 50 }, loop));
  });
}

export async function countFailedPublishes() {
  await publishing;
  return failedCount;
}
