// @module-tag slow
import { Controller } from '@nestjs/common';
import { durableQueue, RetryLaterException, StanCron, StanLag } from 'nestjs-stan';
import { expect, it, onTestFinished } from 'vitest';
import { contract, emitAll, listenerFor, upTo } from '../../support/contract.js';
import { createMetrics } from '../../support/exported-metrics.js';
import { fresh } from '../../support/fresh.js';
import { runCommand } from '../../support/run-command.js';
import { startServiceApp } from '../../support/service-app.js';
import { eventually, latch } from '../../support/wait.js';

contract('metrics of the state, in Prometheus and OpenTelemetry', (t) => {
  async function start(controller, options = {}) {
    const metrics = createMetrics();
    const { server } = await t.app({
      controllers: [controller],
      server: { telemetry: metrics.telemetry, subscription: durableQueue(fresh('orders')), ...options },
    });
    return measure(server, metrics);
  }

  function measure(server, metrics = createMetrics()) {
    const { url: servers, driver, monitoringUrl: monitoring } = t.broker;
    const lag = new StanLag({ ...(driver === undefined ? { monitoring } : { driver, servers }), cacheMs: 0 });
    onTestFinished(() => lag.close());
    metrics.measure({ server, lag });
    const expectSeries = (prometheusName, name, series) =>
      eventually(async () => {
        expect(await metrics.readPrometheus(prometheusName)).toEqual(series);
        expect(await metrics.readOpenTelemetry(name)).toEqual(series);
      });
    return { ...metrics, server, expectSeries };
  }

  it('show a problem by kind and subject, and 0 once it has ended', async () => {
    const subject = fresh('sms');
    let isDown = true;
    const api = { consume: () => (isDown ? Promise.reject(new Error('Redis is down')) : Promise.resolve()) };
    const { expectSeries } = await start(
      listenerFor(subject, { rateLimit: 'api' }, () => undefined),
      { rateLimiters: { api } },
    );
    await emitAll(await t.client(), subject, [1]);
    await expectSeries('stan_problems', 'stan.problems', [{ kind: 'rate-limiter', subject, value: 1 }]);
    isDown = false;
    await expectSeries('stan_problems', 'stan.problems', [{ kind: 'rate-limiter', subject, value: 0 }]);
  });

  it('show a paused durable as paused, and as offline only once its service has stopped', async () => {
    const subject = fresh('paid');
    const { server, readPrometheus } = await start(listenerFor(subject, {}, () => undefined));
    const read = async () => ({
      offline: (await readPrometheus('stan_durable_offline'))[0]?.value,
      paused: (await readPrometheus('stan_durable_paused'))[0]?.value,
    });
    await server.pause({ subject });
    expect(await read()).toEqual({ offline: 0, paused: 1 });
    await server.close();
    await eventually(async () => expect(await read()).toEqual({ offline: 1, paused: 0 }));
  });

  it('show only the paused queue group as paused if a subject has two', async () => {
    const [subject, service] = [fresh('paid'), fresh('orders')];
    const listeners = ['invoices', 'shipping'].map((group) =>
      listenerFor(subject, durableQueue(group), () => undefined),
    );
    const { server } = await startServiceApp(t.broker, { controllers: listeners, options: { service } });
    const { readPrometheus } = measure(server);
    const read = async () =>
      Object.fromEntries(
        (await readPrometheus('stan_durable_paused'))
          .filter((row) => row.subject === subject)
          .map((row) => [row.queue_group, row.value]),
      );
    expect(await runCommand(t.broker, 'pause', subject, '--service', `${service}/invoices`)).toMatchObject({
      exitCode: 0,
    });
    await eventually(async () => expect(await read()).toEqual({ invoices: 1, shipping: 0 }));
    await server.pause({ subject });
    expect(await read()).toEqual({ invoices: 1, shipping: 1 });
  });

  it('count the deferred events, but not those that have merely failed', async () => {
    const subject = fresh('mail');
    const fail = (id) => Promise.reject(id === 1 ? new Error('bad') : new RetryLaterException(60_000));
    const { expectSeries, readPrometheus } = await start(listenerFor(subject, { retry: false }, fail));
    await emitAll(await t.client(), subject, upTo(3));
    await expectSeries('stan_backoff_events', 'stan.backoff.events', [
      { subject, handler: 'Listener.handle', value: 2 },
    ]);
    expect(await readPrometheus('stan_deferred_total')).toEqual([{ subject, handler: 'Listener.handle', value: 2 }]);
  });

  t.only('dedup', 'show the due time, the skipped runs and the last success of a job', async () => {
    const mayEnd = latch();
    onTestFinished(() => mayEnd.open());
    const labels = { subject: fresh('invoices'), handler: 'Jobs.run' };
    @Controller()
    class Jobs {
      @StanCron(labels.subject, '* * * * * *', { noOverlap: true })
      run() {
        return mayEnd.promise;
      }
    }
    const { expectSeries } = await start(Jobs);
    const above = (min) => [{ ...labels, value: expect.toSatisfy((value) => value > min && value < min + 60) }];
    const startedAt = Date.now() / 1_000;
    await expectSeries('stan_job_skipped_runs_total', 'stan.job.skipped_runs', above(0));
    await expectSeries('stan_job_last_due_timestamp_seconds', 'stan.job.last_due.timestamp', above(startedAt));
    const success = ['stan_job_last_success_timestamp_seconds', 'stan.job.last_success.timestamp'] as const;
    await expectSeries(...success, [{ ...labels, value: 0 }]);
    mayEnd.open();
    await expectSeries(...success, above(startedAt));
  });

  it('have no session for the server of a service that only publishes', async () => {
    const { measure, readPrometheus } = createMetrics();
    const { server, client } = await startServiceApp(t.broker, { options: { service: fresh('api') } });
    measure({ server, client });
    await eventually(async () =>
      expect(await readPrometheus('stan_session_up')).toEqual([{ client: 'client', value: 1 }]),
    );
  });
});
