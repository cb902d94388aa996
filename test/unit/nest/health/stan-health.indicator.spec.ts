import { HealthCheckService, TerminusModule } from '@nestjs/terminus';
import { Test } from '@nestjs/testing';
import { BehaviorSubject, ReplaySubject } from 'rxjs';
import { describe, expect, it } from 'vitest';

import { describeProblem, problemKinds } from '../../../../lib/core/reports/problems.js';
import { StanHealthIndicator } from '../../../../lib/index.js';
import type { StanStatus } from '../../../../lib/index.js';
import { nestMajor } from '../../../support/nest-version.js';

function checkProblems(records) {
  const server = {
    status: new BehaviorSubject<StanStatus>('connected'),
    problems: () => records.map(describeProblem),
    serverState: { listProblems: () => records },
  };
  return new StanHealthIndicator({ server }).check();
}

describe('health', () => {
  it.each(['connecting', 'reconnecting', 'disconnected', 'closed'] as const)('is down while %s', (status) => {
    const indicator = new StanHealthIndicator({ server: { status: new BehaviorSubject<StanStatus>(status) } });
    expect(indicator.isHealthy()).toEqual({ stan: { status: 'down', server: status } });
  });

  it('is up only while every connection is connected, and tracks changes', () => {
    const client = new BehaviorSubject<StanStatus>('connecting');
    const server = new BehaviorSubject<StanStatus>('connected');
    const indicator = new StanHealthIndicator({ client: { status: client }, server: { status: server } });
    expect(indicator.isHealthy('events').events.status).toBe('down');
    client.next('connected');
    expect(indicator.isHealthy('events')).toEqual({
      events: { status: 'up', client: 'connected', server: 'connected' },
    });
    server.next('reconnecting');
    expect(indicator.isHealthy('events').events.status).toBe('down');
  });

  it('lists the first problems, and counts the rest', async () => {
    const records = Array.from({ length: 1_000 }, (_, index) => ({
      kind: 'stall',
      handler: `H.on${index}`,
      cause: '',
    }));
    const { stan } = await checkProblems(records);
    expect(stan.problems).toHaveLength(21);
    expect(stan.problems?.at(-1)).toMatch(/^and 980 more/);
  });

  it.each(problemKinds)('names the handler and the kind of a %s problem, without its text', async (kind) => {
    const text = { cause: 'S3CR3T', remedy: 'S3CR3T', command: 'S3CR3T' };
    expect((await checkProblems([{ kind, handler: 'Orders.charge', subject: 'order.*', ...text }])).stan).toEqual({
      status: 'degraded',
      server: 'connected',
      problems: [`${kind} in Orders.charge on "order.*"`],
    });
  });

  it('shows the text of a problem that is marked as public', async () => {
    const { stan } = await checkProblems([{ kind: 'setup', cause: 'it is full', remedy: 'purge it', isPublic: true }]);
    expect(stan.problems).toEqual(['setup: it is full; purge it']);
  });

  it('is degraded by the problems of a custom source, without showing their text', async () => {
    const server = { status: new BehaviorSubject<StanStatus>('connected'), problems: () => ['S3CR3T'] };
    expect((await new StanHealthIndicator({ server }).check()).stan).toMatchObject({
      status: 'degraded',
      problems: ['see problems() of "server"'],
    });
  });

  it('is understood by @nestjs/terminus', async ({ skip }) => {
    skip(nestMajor < 12, 'Terminus 12 needs Nest 12; test/consumers covers earlier versions');
    const status = new BehaviorSubject<StanStatus>('connected');
    const indicator = new StanHealthIndicator({ server: { status } });
    const module = await Test.createTestingModule({ imports: [TerminusModule.forRoot({ logger: false })] }).compile();
    const health = await module.resolve(HealthCheckService);
    await expect(health.check([() => indicator.isHealthy('stan')])).resolves.toMatchObject({ status: 'ok' });
    status.next('disconnected');
    await expect(health.check([() => indicator.isHealthy('stan')])).rejects.toMatchObject({
      response: { status: 'error', error: { stan: { status: 'down' } } },
    });
  });

  it('connects a manually created client that would otherwise wait for its first event', () => {
    const status = new ReplaySubject<StanStatus>(1);
    let begun = 0;
    const client = { status, onApplicationBootstrap: () => void (begun += 1) };
    const indicator = new StanHealthIndicator({ client });
    expect(begun).toBe(0);
    expect(indicator.isHealthy().stan).toEqual({ status: 'down', client: 'connecting' });
    expect(begun).toBe(1);
    status.next('connected');
    expect(indicator.isHealthy().stan.status).toBe('up');
    expect(begun).toBe(1);
  });

  it('stops tracking when closed', () => {
    const status = new BehaviorSubject<StanStatus>('connected');
    const indicator = new StanHealthIndicator({ server: { status } });
    indicator.close();
    expect(status.observed).toBe(false);
  });
});
