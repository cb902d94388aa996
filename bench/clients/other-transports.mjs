// The transports of @nestjs-plugins, used as their READMEs show. Both leave the ack to the handler.
import { lastValueFrom } from 'rxjs';

import { uniqueName } from '../harness/meter.mjs';
import { loadPeer } from './load-peer.mjs';
import { startNestApp } from './nest-app.mjs';

const load = (name) => loadPeer(`@nestjs-plugins/nestjs-nats-${name}-transport`);

/** JetStream only. */
export async function createPublisher({ url }) {
  const { NatsJetStreamClientProxy, NatsJetStreamRecordBuilder } = load('jetstream');
  const client = new NatsJetStreamClientProxy({ connectionOptions: { servers: url } });
  await client.connect();
  const publishAsync = (subject, event, id) => {
    if (id === undefined) return lastValueFrom(client.emit(subject, event));
    const record = new NatsJetStreamRecordBuilder(event);
    record.setMsgId(id);
    return lastValueFrom(client.emit(subject, record.build()));
  };
  return { publishAsync, publish: (subject, event, done) => publishAsync(subject, event).then(() => done(), done) };
}

export function subscribe(broker, { subjects, handler, ...options }, onEvent) {
  const strategy =
    broker.kind === 'jetstream' ? createJetStreamServer(broker, options) : createListener(broker, options);
  return startNestApp({ strategy, subjects, handler, onEvent, ack: (context) => context.message.ack() });
}

function createListener({ url, clusterId }, { maxInFlight }) {
  const { Listener } = load('streaming');
  // The package spells the option this way.
  const options = { deliverAllAvailable: true, manualAckMode: true, maxInFligth: maxInFlight };
  return new Listener(clusterId, uniqueName(), undefined, { url }, options);
}

function createJetStreamServer({ url }, { maxInFlight, ackWaitMs, group = uniqueName() }) {
  const { NatsJetStreamServer } = load('jetstream');
  return new NatsJetStreamServer({
    connectionOptions: { servers: url },
    consumerOptions: {
      durable: group,
      deliverGroup: group,
      deliverTo: group,
      deliverPolicy: 'All',
      ackPolicy: 'Explicit',
      manualAck: true,
      maxAckPending: maxInFlight,
      ackWait: ackWaitMs,
    },
  });
}
