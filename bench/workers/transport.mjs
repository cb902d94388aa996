import { setTimeout as sleep } from 'node:timers/promises';

import { loadClient } from '../clients/index.mjs';
import { startCounter } from '../harness/counter.mjs';
import { getRetainedBytes, measure, measureArrivals, publishInWindow } from '../harness/meter.mjs';

const maxInFlight = 1_024;
let publisher;
let closePrevious;

export async function publish({ subject, count, window, event, ...target }) {
  const { publish } = await getPublisher(target);
  return measure(count, () => publishInWindow(count, window, (done) => publish(subject, event, done)));
}

/** Like a web service: `requests` at a time, each of which awaits its publish. */
export async function publishAwaited({ subject, count, requests, event, method, ...target }) {
  const { publishAsync, [method]: publish = publishAsync } = await getPublisher(target);
  let sent = 0;
  const loop = async () => {
    while (sent++ < count) await publish(subject, event);
  };
  return measure(count, () => Promise.all(Array.from({ length: requests }, loop)));
}

export async function deliver({ client, broker, subject, handler, size, count, event, hasLanes, pass }) {
  const { subscribe } = await loadClient(client, broker);
  const { onEvent, done } = measureArrivals(count, pass && (() => startCounter({ pass, brokerUrl: broker.url })));
  const options = {
    subjects: [subject],
    handler,
    size,
    maxInFlight,
    ...(hasLanes && { lane: ({ id }) => id, singleActive: false }),
  };
  const close = await subscribe(broker, options, onEvent, { count, event });
  const result = await done;
  await keepOpen(close);
  return result;
}

/** From the publishing call to the handler, at a steady rate. */
export async function latency({ client, broker, subject, perSecond, count }) {
  const { subscribe } = await loadClient(client, broker);
  const { publish } = await getPublisher({ client, broker });
  const times = [];
  const onEvent = ({ sentAt }) => times.push(performance.now() - sentAt);
  await keepOpen(await subscribe(broker, { subjects: [subject], handler: 'bare', maxInFlight }, onEvent));
  const startedAt = performance.now();
  for (let sent = 0; times.length < count; await sleep(1)) {
    const due = Math.min(count, ((performance.now() - startedAt) / 1_000) * perSecond);
    for (; sent < due; sent += 1) publish(subject, { sentAt: performance.now() }, () => undefined);
  }
  times.sort((a, b) => a - b);
  return { p50Ms: times[Math.floor(count * 0.5)], p99Ms: times[Math.floor(count * 0.99)] };
}

export async function publishMemory({ subject, count, event, ...target }) {
  const { publishAsync } = await getPublisher(target);
  const before = getRetainedBytes();
  const publishes = Array.from({ length: count }, () => publishAsync(subject, event));
  const bytes = (getRetainedBytes() - before) / count - JSON.stringify(event).length;
  await Promise.all(publishes);
  return { bytes };
}

export async function subscriptionMemory({ client, broker, subjects }) {
  const { subscribe } = await loadClient(client, broker);
  const before = getRetainedBytes();
  const close = await subscribe(broker, { subjects, handler: 'bare', maxInFlight }, () => undefined);
  // Lets the timers of the subscribe requests be released.
  await sleep(20);
  const bytes = (getRetainedBytes() - before) / subjects.length;
  await keepOpen(close);
  return { bytes };
}

async function getPublisher({ client, broker }) {
  publisher ??= await (await loadClient(client, broker)).createPublisher(broker);
  return publisher;
}

/** Without a live subscription V8 discards its optimized code, and every round would measure a cold start. */
async function keepOpen(close) {
  await closePrevious?.();
  closePrevious = close;
}
