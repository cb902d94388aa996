/* What the programs of released versions are made of: a broker, services and clients as an application has them. */
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { NestFactory } from '@nestjs/core';
import { ServerStan } from 'nestjs-stan';
import { StanBroker } from 'nestjs-stan/broker';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { fresh } from '../support/fresh.js';
import { moduleOf, withDurableChoice } from '../support/stan-app.js';

const clusterId = 'test-cluster';
const require = createRequire(import.meta.url);

/** The installed package, or this project if its source is tested. */
export const packageFolder =
  process.env['TEST_PACKAGE'] === undefined
    ? join(import.meta.dirname, '..', '..')
    : join(process.env['TEST_PACKAGE'], 'node_modules', 'nestjs-stan');

export async function startBroker(options = {}) {
  const broker = await StanBroker.start({ port: 0, clusterId, ...options });
  cleanUpAfterTest(() => broker.close());
  return broker;
}

export async function startService(controllers, options) {
  const server = new ServerStan({ clusterId, clientId: fresh('service'), ...withDurableChoice(options) });
  const app = await NestFactory.createMicroservice(moduleOf({ controllers }), {
    strategy: server,
    logger: false,
    abortOnError: false,
  });
  cleanUpAfterTest(() => app.close());
  await app.listen();
  return { app, server };
}

/** A client of node-nats-streaming, without this package. */
export async function connectRaw(url) {
  const client = require('node-nats-streaming').connect(clusterId, fresh('raw'), { url });
  await new Promise((resolve, reject) => {
    client.on('connect', resolve);
    client.on('error', reject);
  });
  cleanUpAfterTest(() => client.close());
  return client;
}
