// @nats-io/jetstream, used as its README shows.
import { jetstream, jetstreamManager } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';

import { uniqueName } from '../harness/meter.mjs';
import { createRawHandler } from './payloads.mjs';

export async function createPublisher({ url }) {
  const js = jetstream(await connect({ servers: url }));
  return { publish: (subject, event, done) => js.publish(subject, JSON.stringify(event)).then(() => done(), done) };
}

export async function subscribe({ url }, { subjects: [stream], handler, maxInFlight, group = uniqueName() }, onEvent) {
  const connection = await connect({ servers: url });
  const config = { durable_name: group, ack_policy: 'explicit', deliver_policy: 'all', max_ack_pending: maxInFlight };
  await (await jetstreamManager(connection)).consumers.add(stream, config);
  const consumer = await jetstream(connection).consumers.get(stream, group);
  const handle = createRawHandler({ handler }, onEvent, (message) => message.ack());
  const callback = (message) => void handle(message.json(), message);
  const messages = await consumer.consume({ max_messages: maxInFlight, callback });
  return async () => {
    messages.stop();
    await connection.close();
  };
}
