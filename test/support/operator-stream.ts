import type { ConsumerInfo, JetStreamManager } from '@nats-io/jetstream';
import { jetstreamManager } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';
import { durableQueue } from 'nestjs-stan';
import type { StanServerOptions, StanSubscriptionOptions } from 'nestjs-stan';
import { cleanUpAfterTest } from './cleanup.js';
import { emitAll, listenerFor } from './contract.js';
import type { Contract } from './contract.js';
import { fresh } from './fresh.js';

/** A stream of two subjects, an operator who can change it, and a service that handles the first subject. */
export async function createOperatorStream(t: Contract, config: object, server: Partial<StanServerOptions> = {}) {
  const [stream, subject, other] = [fresh('SHOP'), fresh('placed'), fresh('paid')] as const;
  const connection = await connect({ servers: t.broker.url });
  cleanUpAfterTest(() => connection.close());
  const manager: JetStreamManager = await jetstreamManager(connection);
  await manager.streams.add({ name: stream, subjects: [subject, other], ...config });
  const seen: unknown[] = [];
  const serve = async (options: StanSubscriptionOptions = durableQueue('orders')) => {
    const controllers = [listenerFor(subject, options, (data) => void seen.push(data))];
    const app = await t.app({ controllers, server });
    const warnings = () => app.log.filter(({ level }) => level === 'warn').map(({ text }) => text);
    return { ...app, warnings };
  };
  const consumer = async () => {
    const [found] = (await manager.consumers.list(stream).next()) as [ConsumerInfo];
    return found;
  };
  const client = await t.client();
  const publish = (...data: unknown[]) => emitAll(client, subject, data);
  return { stream, subject, other, connection, manager, seen, serve, consumer, client, publish };
}
