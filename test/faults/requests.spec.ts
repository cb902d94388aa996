import { firstValueFrom, Subject } from 'rxjs';
import { expect, it } from 'vitest';
import { contract } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { deployUnderLoad, startResponder } from '../support/requests.js';
import { startStanClient } from '../support/stan-app.js';
import { startTcpProxy } from '../support/tcp-proxy.js';
import { eventually } from '../support/wait.js';

const reconnect = { initialDelayMs: 50, maxDelayMs: 200 };

contract(
  'requests under faults',
  (t) => {
    it('loses and repeats no request in a rolling deploy', async () => {
      const { sent, failures, runs } = await deployUnderLoad([t.broker], await t.client());
      expect(failures).toEqual([]);
      expect(runs).toBe(sent);
    });

    it.each(['kept', 'lost'] as const)('replies again after a broker restart with its state %s', async (state) => {
      const subject = fresh('price');
      const seen: string[] = [];
      const endless = new Subject();
      const respond = (kind: string) => (seen.push(kind) && kind === 'running' ? endless : kind);
      const { server } = await startResponder(t.broker, subject, respond, { reconnect });
      const client = await t.client({ reconnect });
      const ask = (kind: string, timeoutMs = 60_000) => firstValueFrom(client.send(subject, kind, { timeoutMs }));
      const running = ask('running').catch((error: unknown) => error);
      await eventually(() => seen.length === 1);

      await t.broker.kill();
      expect(await running).toMatchObject({ code: 'STAN_NO_REPLY', reason: 'the connection was lost' });
      await expect(ask('expired', 100)).rejects.toMatchObject({ code: 'STAN_NOT_CONNECTED' });
      await eventually(async () => (await firstValueFrom(server.status)) === 'reconnecting');
      await t.broker.restart({ state });
      for (const side of [server, client])
        await eventually(async () => (await firstValueFrom(side.status)) === 'connected', { timeoutMs: 60_000 });

      await eventually(async () => expect(await ask('after', 2_000)).toBe('after'));
      expect([...new Set(seen)]).toEqual(['running', 'after']);
      expect(seen.filter((kind) => kind === 'running')).toHaveLength(1);
      endless.complete();
    });

    it("sends a request once when the caller's connection is back", async () => {
      const subject = fresh('price');
      let runs = 0;
      await startResponder(t.broker, subject, () => (runs += 1));
      const proxy = await startTcpProxy(() => t.broker.port);
      const client = await startStanClient({ ...t.broker, url: proxy.url }, { reconnect, requestTimeoutMs: 60_000 });
      expect(await firstValueFrom(client.send(subject, 1))).toBe(1);
      proxy.refuse();
      await eventually(async () => (await firstValueFrom(client.status)) === 'reconnecting');
      const waiting = firstValueFrom(client.send(subject, 1));
      proxy.restore();
      expect(await waiting).toBe(2);
      expect(await firstValueFrom(client.send(subject, 1))).toBe(3);
    });

    it('ends with an error instead of a gap if the service reconnects between replies', async () => {
      const [subject, values] = [fresh('price'), new Subject<number>()];
      const proxy = await startTcpProxy(() => t.broker.port);
      const { server } = await startResponder({ ...t.broker, url: proxy.url }, subject, () => values, { reconnect });
      const client = await t.client({ requestTimeoutMs: 60_000 });
      const seen: unknown[] = [];
      const failure = client
        .send(subject, 1)
        .forEach((value) => seen.push(value))
        .catch((error: unknown) => error);
      await eventually(() => values.observed);
      values.next(1);
      await eventually(() => seen.length === 1);

      proxy.refuse();
      await eventually(async () => (await firstValueFrom(server.status)) === 'reconnecting');
      values.next(2);
      proxy.restore();
      await eventually(async () => (await firstValueFrom(server.status)) === 'connected');
      values.next(3);
      expect(await failure).toEqual({
        status: 'error',
        message: 'The service lost its connection between two replies',
      });
      expect(seen).toEqual([1]);
    });
  },
  { clock: 'real' },
);
