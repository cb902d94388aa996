// Plants a marker as the secret of a running service, and searches all its output. test/unit/secrets.spec.ts does the
// same for every connection setting that is malformed or cannot connect.
import { inspect } from 'node:util';
import { Controller, HttpException, UseFilters } from '@nestjs/common';
import { MessagePattern, RpcException } from '@nestjs/microservices';
import { MeterProvider } from '@opentelemetry/sdk-metrics';
import { NonRetriableException, RetryLaterException, ServerStan, startService } from 'nestjs-stan';
import { Registry } from 'prom-client';
import { lastValueFrom, throwError } from 'rxjs';
import { describe, expect, it, vi } from 'vitest';
import { openTelemetry } from '../../lib/telemetry/opentelemetry/index.js';
import { StanMetricsModule } from '../../lib/telemetry/prometheus/index.js';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { emitAll, listenerFor, upTo } from '../support/contract.js';
import { OnDemandReader } from '../support/exported-metrics.js';
import { findRealServer, startRealServer } from '../support/real-server.js';
import { runCommand } from '../support/run-command.js';
import { startServiceApp } from '../support/service-app.js';
import { recordTraces } from '../support/trace-recorder.js';
import { eventually } from '../support/wait.js';

const marker = 'S3CR3T';

/** Like an error of axios, it has its request in a field and in its JSON. */
class PartnerError extends Error {
  readonly config = { headers: { Authorization: `Bearer ${marker}` } };

  toJSON(): object {
    return { message: this.message, config: this.config };
  }
}

const error = new PartnerError('declined');
const failures: unknown[] = [
  new HttpException({ status: 500, error }, 500),
  new HttpException(error, 500),
  new RpcException(error),
  new NonRetriableException({ results: [{ reason: error }] }),
  new Error('no charge', { cause: new HttpException({ error }, 500) }),
  new AggregateError([error]),
  { code: 'E_CHARGE', error },
  [error],
  error,
];

/** The caller of a request gets these, but not the errors within them. */
const rejections = [
  new HttpException('declined', 402, { cause: error }),
  new HttpException({ results: [{ error }] }, 402),
  new HttpException(error, 402),
  Object.assign(new HttpException('declined', 402), { config: error.config }),
];
const replied = [...rejections, failures[0], failures[1], error];

@Controller()
class Quotes {
  @MessagePattern('quote')
  quote(): never {
    throw failures[0];
  }

  @MessagePattern('quote.wrapped')
  wrapped(index: number): never {
    throw new RpcException(replied[index]);
  }

  @MessagePattern('quote.forwarded')
  @UseFilters({ catch: (exception) => throwError(() => exception) })
  forwarded(index: number): never {
    throw replied[index];
  }
}

const controllers = [
  Quotes,
  listenerFor('charge', { maxDeliveries: 1, sparesOutages: false, retry: false }, (index) =>
    // eslint-disable-next-line @typescript-eslint/prefer-promise-reject-errors -- some failures are plain objects
    Promise.reject(failures[index]),
  ),
  listenerFor('refund', {}, () => Promise.reject(new RetryLaterException(60_000, { error } as never))),
  // A limiter's error becomes a health problem.
  listenerFor('sms', { rateLimit: 'partner' }, () => undefined),
];
// eslint-disable-next-line @typescript-eslint/prefer-promise-reject-errors -- some failures are plain objects
const rateLimiters = { partner: { consume: () => Promise.reject(failures[0]) } };

const commands = [
  'dead-letters list --service pay',
  'dead-letters show 1 --service pay',
  'retries list',
  'find charge --sequence 1',
  'peek pay:dead',
  'doctor',
  'lag',
  'channels',
];

const password = ['--user', 'app', '--pass', marker];
const logins = [
  { login: 'a password', args: password, inUrl: `app:${marker}`, env: { NATS_USER: 'app', NATS_PASSWORD: marker } },
  { login: 'a token', args: ['--auth', marker], inUrl: marker, env: { NATS_TOKEN: marker } },
];

describe.each(['stan', 'jetstream'] as const)('a service on %s whose errors contain a request', (kind) => {
  it.skipIf(!findRealServer(kind)).each(logins)(
    'shows neither its headers nor $login',
    async ({ args, inUrl, env }) => {
      const server = await startRealServer({ kind, args });
      const broker = {
        clusterId: server.clusterId,
        url: server.url.replace('//', `//${inUrl}@`),
        monitoringUrl: server.monitoringUrl.replace('//', `//app:${marker}@`),
        cliEnv: { ...env, NATS_DRIVER: kind },
      };
      const { app, client, deadLetters, health, read } = await startObservedService(broker);
      await emitAll(client, 'charge', upTo(failures.length));
      await Promise.all(['refund', 'sms'].map((subject) => client.emitAsync(subject, {})));
      await expect(lastValueFrom(client.send('quote', {}))).rejects.toMatchObject({ message: 'Internal server error' });
      const replies = await Promise.all(
        ['quote.wrapped', 'quote.forwarded'].flatMap((subject) =>
          replied.map((_, index) => client.sendAsync(subject, index).catch((reply: unknown) => reply)),
        ),
      );
      expect(replies.filter(({ status }) => status === 402)).toHaveLength(2 * rejections.length);
      await eventually(() => deadLetters.length === failures.length);
      await eventually(() => toText(app.get(ServerStan).problems()).includes('declined'));
      expect((await health.check()).stan.status).toBe('degraded');
      expect(toText(await health.check())).not.toContain('declined');

      const lines = commands.flatMap((line) => [line, `${line} --json`]);
      const outputs = await Promise.all(lines.map((line) => runCommand(broker, ...line.split(' '))));
      const searched = { ...(await read()), deadLetters, outputs, replies };
      await server.close();
      await eventually(() => health.isHealthy().stan.status === 'down');
      const leaks = Object.entries({ ...searched, duringOutage: await read() }).filter(([, found]) =>
        toText(found).toUpperCase().includes(marker),
      );
      expect(Object.fromEntries(leaks)).toEqual({});

      // Empty output would pass the search too.
      expect(outputs.filter(({ out }) => out === '')).toEqual([]);
      for (const found of [searched.log, searched.spans, outputs, ...deadLetters])
        expect(toText(found)).toContain('declined');
      for (const found of [searched.prometheus, searched.openTelemetry]) expect(toText(found)).toContain('charge');
    },
  );
});

async function startObservedService(broker) {
  cleanUpAfterTest(() => vi.unstubAllEnvs());
  for (const [name, value] of Object.entries({ ...broker.cliEnv, NATS_MONITORING_URL: broker.monitoringUrl }))
    vi.stubEnv(name, value);
  const [traces, reader, registry] = [recordTraces(), new OnDemandReader(), new Registry()];
  const meterProvider = new MeterProvider({ readers: [reader] });
  cleanUpAfterTest(() => meterProvider.shutdown());
  const [log, deadLetters]: unknown[][] = [[], []];
  // The arguments stay objects, since a logger may print all their fields.
  const record = (...args: unknown[]) => void log.push(args);
  const { app, client, health } = await startServiceApp(broker, {
    options: {
      service: 'pay',
      answerRequests: true,
      logFields: true,
      rateLimiters,
      telemetry: openTelemetry({ meterProvider }),
    },
    controllers: [...controllers, listenerFor('pay:dead', {}, (data) => void deadLetters.push(data))],
    imports: [StanMetricsModule.register({ registry })],
    start: (app) => {
      app.useLogger({ log: record, warn: record, error: record, debug: record, verbose: record, fatal: record });
      return startService(app, 0, '127.0.0.1');
    },
  });
  const read = async () => ({
    log,
    health: await health.check(),
    problems: app.get(ServerStan).problems(),
    spans: traces.spans().map(({ name, attributes, events, status }) => ({ name, attributes, events, status })),
    prometheus: await registry.metrics(),
    openTelemetry: await reader.collect(),
  });
  return { app, client, deadLetters, health, read };
}

function toText(value: unknown): string {
  return inspect(value, { depth: null, maxArrayLength: null, maxStringLength: null, customInspect: false });
}
