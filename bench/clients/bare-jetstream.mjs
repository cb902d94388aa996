// JetStream's publish protocol on a core NATS connection: no ids, timeouts or retries, and the ack is not even parsed.
import { connect } from '@nats-io/transport-node';

import { uniqueName } from '../harness/meter.mjs';

export async function createPublisher({ url }) {
  const connection = await connect({ servers: url });
  const reply = `_INBOX.${uniqueName()}`;
  // With one stream and one connection, acks arrive in the order of the publishes.
  const pending = [];
  connection.subscribe(reply, { callback: (error) => pending.shift()(error) });
  return {
    publish: (subject, event, done) => {
      pending.push(done);
      connection.publish(subject, JSON.stringify(event), { reply });
    },
  };
}
