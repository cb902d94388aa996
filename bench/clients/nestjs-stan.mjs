import { ClientStan, defineEvents, durableQueue, ServerStan } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { lastValueFrom } from 'rxjs';

import { uniqueName } from '../harness/meter.mjs';
import { startNestApp } from './nest-app.mjs';
import { payloads } from './payloads.mjs';

export async function createPublisher(broker, contract) {
  const client = new ClientStan({ ...toConnection(broker), contract });
  await client.connect();
  return {
    publish: (subject, event, done) => client.emitAsync(subject, event).then(() => done(), done),
    publishAsync: (subject, event, id) => client.emitAsync(subject, event, id === undefined ? undefined : { id }),
    emit: (subject, event) => lastValueFrom(client.emit(subject, event)),
  };
}

export function subscribe(broker, { subjects, handler, size = 'small', group, store, ...options }, onEvent) {
  const subscription = { ...(group && durableQueue(group)), startAt: 'first', ...options };
  const strategy = new ServerStan({ ...toConnection(broker), subscription, store });
  const schema = payloads[size][handler.replace('-and-pipe', '')];
  const pattern = schema && defineEvents({ [subjects[0]]: schema }).EventPattern;
  return startNestApp({ strategy, subjects, handler, size, onEvent, pattern });
}

function toConnection({ kind, url, clusterId }) {
  const driver = kind === 'jetstream' ? jetstream({ streams: 'require' }) : undefined;
  return { clusterId, clientId: uniqueName(), servers: url, driver };
}
