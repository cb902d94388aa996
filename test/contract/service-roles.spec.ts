import { syncBuiltinESMExports } from 'node:module';
import os from 'node:os';
import type { StanServiceOptions, StanSubscriptionOptions } from 'nestjs-stan';
import { broadcast } from 'nestjs-stan';
import { expect, it, vi } from 'vitest';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { contract, listenerFor } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { startServiceApp } from '../support/service-app.js';
import { eventually } from '../support/wait.js';

contract('instances of a forRoot() service', (t) => {
  /** Each instance adds the events that it handles to `seen`. */
  function setUp(handler: StanSubscriptionOptions) {
    const [service, subject] = [fresh('shop'), fresh('prices')];
    const seen: string[] = [];
    const controllers = [listenerFor(subject, handler, (event: string) => void seen.push(event))];
    const start = (options: Partial<StanServiceOptions> = {}) =>
      startServiceApp(t.broker, { options: { service, ...options }, controllers });
    return { service, subject, seen, start };
  }

  function runInPod(name: string): void {
    const hostname = vi.spyOn(os, 'hostname').mockReturnValue(name);
    syncBuiltinESMExports();
    cleanUpAfterTest(() => {
      hostname.mockRestore();
      syncBuiltinESMExports();
    });
    // Only its presence counts; nothing connects to it.
    vi.stubEnv('KUBERNETES_SERVICE_HOST', '127.0.0.1');
    cleanUpAfterTest(() => void vi.unstubAllEnvs());
  }

  it.each([
    ['broadcast()', broadcast()],
    ['queueGroup: false', { queueGroup: false } as const],
  ])('each get the new events of a handler with %s', async (_name, handler) => {
    const { subject, seen, start } = setUp(handler);
    const client = await t.client();
    await client.emitAsync(subject, 'old');
    const { log } = await start();
    await start();
    await client.emitAsync(subject, 'new');
    await eventually(() => seen.length >= 2);
    expect(seen).toEqual(['new', 'new']);
    expect(JSON.stringify(log)).not.toContain('whole history');
  });

  it.each<StanSubscriptionOptions>([
    { inbox: { id: 'header' } },
    { version: { stream: 'price', key: () => 'a', version: () => 0 } },
    { singleActive: true, concurrency: 1 },
  ])('run a broadcast() handler although the default is %j', async (subscription) => {
    const { subject, seen, start } = setUp(broadcast());
    const { client } = await start({ subscription });
    await client.emitAsync(subject, 'new');
    await eventually(() => expect(seen).toEqual(['new']));
  });

  it('keep the durable of a handler with queueGroup: false in a pod with a stable name, and warn', async () => {
    runInPod('shop-0');
    const { service, subject, seen, start } = setUp({ queueGroup: false });
    const client = await t.client();
    await client.emitAsync(subject, 'before the first start');
    const first = await start();
    expect(JSON.stringify(first.log)).toContain(`set durableName: '${service}' to confirm that, or use broadcast()`);
    await client.emitAsync(subject, 'while it runs');
    await eventually(() => seen.length > 0);
    await first.app.close();
    await client.emitAsync(subject, 'during the restart');
    await start();
    await eventually(() => expect(seen).toEqual(['while it runs', 'during the restart']));
  });

  it.each(['shop-7d4b9c8f6d-x2k9p', `${'a'.repeat(58)}x2k9p`])(
    'leave no durable under the generated pod name %s, but keep that of a fixed client id',
    async (podName) => {
      runInPod(podName);
      const { service, start } = setUp({ queueGroup: false });
      const durables = async (options: Partial<StanServiceOptions>) =>
        (await start(options)).server.load().flatMap(({ durableName }) => durableName ?? []);
      expect(await durables({})).toEqual([]);
      expect(await durables({ clientId: fresh('shop') })).toContain(service);
    },
  );

  it('warn that a handler without a durable replays the history, unless it sets startAt', async () => {
    const warnings = async (handler: StanSubscriptionOptions) => JSON.stringify((await setUp(handler).start()).log);
    expect(await warnings({ queueGroup: false, durableName: false })).toContain('replays the whole history');
    expect(await warnings({ durableName: false, startAt: 'first' })).not.toContain('replays the whole history');
  });

  it('subscribe nothing with publishOnly, and are healthy', async () => {
    const { subject, seen, start } = setUp({});
    const web = await start({ publishOnly: true });
    await web.client.emitAsync(subject, 'one');
    expect(await web.health.check()).toEqual({ stan: { status: 'up', client: 'connected' } });
    expect([web.server.load(), seen]).toEqual([[], []]);
    await start({ publishOnly: false });
    await eventually(() => seen.length === 1);
  });

  it('can all publish from one pod', async () => {
    runInPod('shop-0');
    const { subject, seen, start } = setUp({});
    const service = await start();
    await service.client.emitAsync(subject, 'service');
    const script = await start({ publishOnly: true, publishTimeoutMs: 15_000 });
    await script.client.emitAsync(subject, 'script');
    await service.client.emitAsync(subject, 'service');
    await eventually(() => expect(seen).toEqual(['service', 'script', 'service']));
  });
});
