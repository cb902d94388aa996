// node-nats-streaming, used as its README shows.
import { once } from 'node:events';

import { connect } from 'node-nats-streaming';

import { uniqueName } from '../harness/meter.mjs';
import { createRawHandler } from './payloads.mjs';

export async function createPublisher(broker) {
  const client = await open(broker);
  const publish = (subject, event, done) => client.publish(subject, JSON.stringify(event), done);
  const publishAsync = (subject, event) =>
    new Promise((resolve, reject) => publish(subject, event, (error, guid) => (error ? reject(error) : resolve(guid))));
  return { publish, publishAsync };
}

export async function subscribe(broker, { subjects: [subject], handler, size, maxInFlight, group }, onEvent) {
  const client = await open(broker);
  const options = client.subscriptionOptions().setMaxInFlight(maxInFlight).setManualAckMode(true);
  if (group !== undefined) options.setDurableName(group);
  const subscription = client.subscribe(subject, group, options.setDeliverAllAvailable());
  // A message can overtake the confirmation of the subscription, and the client cannot ack it until then.
  let early = [];
  const handle = createRawHandler({ handler, size }, onEvent, (message) =>
    early === undefined ? message.ack() : early.push(message),
  );
  subscription.on('message', (message) => handle(JSON.parse(message.getData()), message));
  await once(subscription, 'ready');
  for (const message of early) message.ack();
  early = undefined;
  return async () => {
    client.close();
    await once(client, 'close');
  };
}

async function open({ url, clusterId }) {
  const client = connect(clusterId, uniqueName(), { url, maxPubAcksInflight: Number.MAX_SAFE_INTEGER });
  await once(client, 'connect');
  return client;
}
