// @module-tag slow
import { HealthCheckService, TerminusModule } from '@nestjs/terminus';
import { Test } from '@nestjs/testing';
import { describe, expect, it } from 'vitest';
import { InvalidOptionError, StanHealthIndicator, StanLag, StanMonitoring, durableQueue } from '../../../lib/index.js';
import type { HealthLagOptions } from '../../../lib/index.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import type { Contract } from '../../support/contract.js';
import { contract, emitAll, listenerFor, upTo } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { nestMajor } from '../../support/nest-version.js';
import { latch } from '../../support/wait.js';

contract(
  'health',
  (t) => {
    it('goes from up to degraded to down as the lag passes each threshold, and recovers', async () => {
      const { emit, mayEnd, check, name } = await startSlowApp(t, { degradedAbove: 3, downAbove: 6 });
      expect(await check()).toMatchObject({ status: 'up', server: 'connected', lag: { [name]: 0 } });
      await emit(4);
      expect(await check()).toMatchObject({ status: 'degraded', lag: { [name]: 4 } });
      await emit(3);
      expect(await check()).toMatchObject({ status: 'down', lag: { [name]: 7 } });
      mayEnd.open();
      await t.eventually(async () => (await check()).status === 'up');
    });

    it('is degraded, but never down, while the monitoring port is unresponsive', async () => {
      const lag = new StanLag({ monitoring: new StanMonitoring({ url: 'http://127.0.0.1:1' }) });
      const { check } = await startSlowApp(t, { of: lag, downAbove: 0 });
      const result = await check();
      expect(result).toMatchObject({ status: 'degraded', server: 'connected' });
      expect(result.lagError).toMatch(/^the lag could not be read \(STAN_\w+\)$/);
    });

    it('is down without a session regardless of lag, and up after reconnecting', async () => {
      const { check, indicator } = await startSlowApp(t, { degradedAbove: 1_000 });
      await t.broker.kill();
      await t.eventually(() => indicator.isHealthy('stan').stan.status === 'down');
      expect(await check()).toMatchObject({ status: 'down', server: 'reconnecting' });
      await t.broker.restart();
      await t.eventually(async () => (await check()).status === 'up', { timeoutMs: 20_000 });
    });

    it('is degraded for a subscription that the server does not know', async () => {
      const { check } = await startSlowApp(t, { subscriptions: [{ subject: fresh('typo'), durableName: 'orders' }] });
      const result = await check();
      expect(result.status).toBe('degraded');
      expect(Object.values(result.lag ?? {})).toEqual([null]);
    });

    it('maps to a Terminus response: 200 when degraded, an error when down', async ({ skip }) => {
      skip(nestMajor < 12, 'Terminus 12 needs Nest 12; test/consumers covers earlier versions');
      const { indicator, emit } = await startSlowApp(t, { degradedAbove: 0, downAbove: 5 });
      const module = await Test.createTestingModule({ imports: [TerminusModule.forRoot({ logger: false })] }).compile();
      const health = await module.resolve(HealthCheckService);
      await emit(1);
      const response = await health.check([() => indicator.check('stan')]);
      expect(response.details.stan.status).toBe('degraded');
      expect(response.status).not.toBe('error');
      await emit(5);
      await expect(health.check([() => indicator.check('stan')])).rejects.toMatchObject({
        response: { status: 'error', error: { stan: { status: 'down' } } },
      });
    });

    describe('options', () => {
      it('are validated, and the error names the option', () => {
        const of = new StanLag();
        const make = (lag: object) => () => new StanHealthIndicator({}, { lag: lag as HealthLagOptions });
        expect(make({})).toThrow(/lag\.of.*a StanLag/s);
        expect(make({ of, degradedAbove: -1 })).toThrow(/lag\.degradedAbove/);
        expect(make({ of, degradedAbov: 1 })).toThrow(/degradedAbove/);
        expect(() => new StanHealthIndicator({ lag: {} as never })).toThrow(InvalidOptionError);
      });
    });
  },
  { needs: ['stanMonitoring'] },
);

/** An app with one blocking handler, and a health indicator for it. */
async function startSlowApp(t: Contract, rules: Partial<HealthLagOptions>) {
  const subject = fresh('ticket');
  const mayEnd = latch();
  const listener = listenerFor(subject, durableQueue('orders'), () => mayEnd.promise);
  const { server } = await t.app({ controllers: [listener], server: { drainTimeoutMs: 100 } });
  const client = await t.client();
  const of = new StanLag({ monitoring: new StanMonitoring({ url: t.broker.monitoringUrl }), cacheMs: 0 });
  const indicator = new StanHealthIndicator({ server }, { lag: { of, ...rules } });
  cleanUpAfterTest(() => indicator.close());
  return {
    indicator,
    mayEnd,
    name: `${subject} (orders)`,
    check: async () => (await indicator.check('stan')).stan,
    emit: (count: number) => emitAll(client, subject, upTo(count)),
  };
}
