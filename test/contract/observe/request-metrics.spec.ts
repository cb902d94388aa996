// @module-tag slow
import { RpcException } from '@nestjs/microservices';
import { defineRequests, payload } from 'nestjs-stan';
import { firstValueFrom, NEVER, timeout } from 'rxjs';
import { expect, it } from 'vitest';
import { contract } from '../../support/contract.js';
import { createMetrics } from '../../support/exported-metrics.js';
import { fresh } from '../../support/fresh.js';
import { createResponder, startResponder } from '../../support/requests.js';
import { eventually } from '../../support/wait.js';

contract('metrics of requests, in Prometheus and OpenTelemetry', (t) => {
  it('count and time client and server by outcome', async () => {
    const { telemetry, measure, readPrometheus, readOpenTelemetry } = createMetrics();
    const [root, unserved] = [fresh('price'), fresh('stock')];
    const [subject, pattern] = [`${root}.get`, `${root}.*`];
    const respond = (kind) => {
      if (kind === 'sold out') throw new RpcException(kind);
      if (kind === 'bug') throw new Error(kind);
      return kind === 'hang' ? NEVER : undefined;
    };
    const { server } = await startResponder(t.broker, pattern, respond, { telemetry, drainTimeoutMs: 10 });
    const client = await t.client({ telemetry });
    measure({ server, client });
    // These come first, since the short timeouts below leave no time to set up the client for requests.
    await Promise.allSettled(['fine', 'fine', 'sold out', 'bug'].map((kind) => client.sendAsync(subject, kind)));
    await Promise.allSettled([
      client.sendAsync(subject, 'hang', { timeoutMs: 50 }),
      firstValueFrom(client.send(subject, 'hang').pipe(timeout(50))),
      client.sendAsync(unserved, 1, { timeoutMs: t.broker.features.sessions ? 50 : 5_000 }),
    ]);

    const toLines = (series) =>
      series
        .filter(({ value }) => value > 0)
        .map((one) => Object.values(one).join(' '))
        .sort();
    const counts = [
      ...['cancelled 1', 'failed 1', 'no_reply 1', 'rejected 1', 'succeeded 2'].map(
        (end) => `client ${subject} ${end}`,
      ),
      `client ${unserved} ${t.broker.features.sessions ? 'no_reply' : 'no_responders'} 1`,
      ...['failed 1', 'rejected 1', 'succeeded 2'].map((end) => `server ${pattern} ${end}`),
    ];
    await eventually(async () => expect(toLines(await readPrometheus('stan_requests_total'))).toEqual(counts));
    expect(toLines(await readOpenTelemetry('stan.requests'))).toEqual(counts);
    const timed = [`client ${subject} 6`, `client ${unserved} 1`, `server ${pattern} 4`];
    expect(toLines(await readPrometheus('stan_request_duration_seconds'))).toEqual(timed);
    expect(toLines(await readOpenTelemetry('stan.request.duration'))).toEqual(timed);
  });

  it('count a declared error as rejected on both sides', async () => {
    const { measure, readPrometheus } = createMetrics();
    const subject = fresh('charge');
    const requests = defineRequests({ [subject]: { errors: { DECLINED: payload<null>() } } });
    const respond = () => Promise.reject(requests.error(subject, 'DECLINED', null));
    const controllers = [createResponder(subject, respond, { contract: requests })];
    const { server } = await t.app({ controllers, server: { answerRequests: true } });
    const client = await t.client({ requests });
    measure({ server, client });
    await expect(client.sendAsync(subject)).rejects.toMatchObject({ code: 'DECLINED' });

    const series = await readPrometheus('stan_requests_total');
    const counted = series.filter(({ value }) => value > 0).map(({ role, outcome }) => `${role} ${outcome}`);
    expect(counted.sort()).toEqual(['client rejected', 'server rejected']);
  });

  it('label subjects beyond the first 200 as "other"', async () => {
    const { measure, readPrometheus } = createMetrics();
    const client = await t.client();
    measure({ client });
    for (let id = 0; id < 210; id += 1)
      client
        .send(`user.${id}`, 1)
        .subscribe({ error: () => undefined })
        .unsubscribe();
    await eventually(async () => expect(await readPrometheus('stan_request_duration_seconds')).toHaveLength(201));
  });
});
