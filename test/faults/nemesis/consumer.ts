// A consumer process of the nemesis: a member of the durable queue group, plus one durable and one non-durable
// subscription.
import 'reflect-metadata';
import { Controller, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Ctx, Payload } from '@nestjs/microservices';
import { Registry } from 'prom-client';
import { durableQueue, ServerStan, StanContext, StanEventPattern } from 'nestjs-stan';
import { StanMetrics } from 'nestjs-stan/prometheus';
import { quietFor } from '../../support/wait.js';
import type { Consumer, HandlerRecord, SubscriptionName } from './history.js';
import { openHistory } from './history.js';
import { between, seededRandom } from './random.js';
import {
  ackWaitMs,
  createDriver,
  onCommand,
  readSettings,
  sessionOptions,
  notifyParent,
  untilConnected,
} from './child-settings.js';
import { watchAcks } from './sent-acks.js';

const settings = readSettings();
const record = openHistory(settings.historyFile);
const random = seededRandom(settings.seed);
const me = { process: settings.process as Consumer, incarnation: settings.incarnation };
let link = 0;

async function handle(subscription: SubscriptionName, { id }: { id: number }, context: StanContext): Promise<void> {
  const about: Omit<HandlerRecord, 'type'> = {
    ...me,
    subscription,
    id,
    sequence: context.getSequence(),
    storedAt: context.getTimestamp().getTime(),
    redelivered: context.isRedelivered(),
    link,
  };
  record({ type: 'start', ...about });
  await quietFor(between(random, 0, 20));
  if (random() < 0.005) {
    record({ type: 'failed', ...about });
    throw new Error('on purpose');
  }
  record({ type: 'done', ...about });
}

@Controller()
class Listener {
  @StanEventPattern(settings.subject, { ...durableQueue('workers'), ackWaitMs })
  group(@Payload() event: { id: number }, @Ctx() context: StanContext): Promise<void> {
    return handle('group', event, context);
  }

  @StanEventPattern(settings.subject, { durableName: 'audit', startAt: 'first', ackWaitMs, maxInFlight: 1_000 })
  audit(@Payload() event: { id: number }, @Ctx() context: StanContext): Promise<void> {
    return handle('audit', event, context);
  }

  @StanEventPattern(settings.subject, { startAt: 'new', ackWaitMs, maxInFlight: 1_000 })
  watch(@Payload() event: { id: number }, @Ctx() context: StanContext): Promise<void> {
    return handle('watch', event, context);
  }
}

@Module({ controllers: [Listener] })
class ConsumerModule {}

const strategy = new ServerStan({
  ...sessionOptions,
  clusterId: settings.clusterId,
  clientId: settings.process,
  servers: settings.url,
  driver: createDriver(settings),
  drainTimeoutMs: 3_000,
});
// JetStream acks go through a different client library.
if (settings.broker === 'stan')
  watchAcks(
    Number(new URL(settings.url).port),
    () => strategy.unwrap(),
    (subscription, sequence) => record({ type: 'ack', ...me, subscription, sequence }),
  );
const newLink = () => {
  link += 1;
  record({ type: 'link', ...me });
};
strategy.on('transportLost', newLink);
strategy.on('transportRestored', newLink);
strategy.on('serverSilent', newLink);
strategy.on('serverAnswered', newLink);
strategy.on('sessionLost', newLink);
strategy.on('sessionRestored', newLink);
// Handlers fail on purpose and would flood the log, so only a permanent disconnect is printed.
strategy.on('gaveUp', ({ error }) => void process.stderr.write(`gave up: ${error.message}\n`));

const registry = new Registry();
new StanMetrics({ server: strategy, registry });

const app = await NestFactory.createMicroservice(ConsumerModule, { strategy, logger: ['warn', 'fatal'] });
app.enableShutdownHooks();
onCommand((command) => {
  if (command === 'end') void end();
});
async function end(): Promise<void> {
  await untilConnected(strategy);
  await app.close();
  const handled = (await registry.getSingleMetric('stan_handled_total')?.get())?.values ?? [];
  const outcomes: Record<string, number> = {};
  for (const { labels, value } of handled) {
    const outcome = String((labels as Record<string, unknown>)['outcome']);
    outcomes[outcome] = (outcomes[outcome] ?? 0) + value;
  }
  const [timed, running] = [
    await sumOf('stan_handler_duration_seconds', '_count'),
    await sumOf('stan_handlers_running'),
  ];
  record({ type: 'counters', ...me, outcomes, timed, running });
  notifyParent('closed');
}

async function sumOf(name: string, suffix = ''): Promise<number> {
  const values: readonly { value: number; metricName?: string }[] =
    (await registry.getSingleMetric(name)?.get())?.values ?? [];
  return values
    .filter(({ metricName = name }) => metricName === `${name}${suffix}`)
    .reduce((sum, { value }) => sum + value, 0);
}

await app.listen();
notifyParent('ready');
