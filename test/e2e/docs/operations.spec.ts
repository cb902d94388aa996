// @module-tag slow
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Controller, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { register } from '@prometheus-io/client';
import { describe, expect, it, vi } from 'vitest';
import { NonRetriableException, StanEventPattern, StanModule, startService } from 'nestjs-stan';
import { StanAdmin } from 'nestjs-stan/admin';
import { jetstream } from 'nestjs-stan/jetstream';
import { StanTestHarness } from 'nestjs-stan/testing';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { eventually } from '../../support/wait.js';
import { root, writePageFiles } from './page-files.js';

const readPage = (name: string) => readFile(join(root, `docs/operations/${name}.md`), 'utf8');
const adminFolder = await writePageFiles('admin-page', await readPage('admin'));
const observabilityFolder = await writePageFiles('observability-page', await readPage('observability'));

describe('docs/operations/admin.md', () => {
  /** More than one page of a list. */
  const count = 60;

  async function startWithDeadLetters() {
    let isFixed = false;
    const handled: unknown[] = [];
    @Controller()
    class Orders {
      @StanEventPattern('order:placed')
      charge(id: number) {
        if (!isFixed) throw new NonRetriableException('timeout');
        handled.push(id);
      }

      @StanEventPattern('order:renewed', { deadLetter: { subject: 'renewals:dead' } })
      renew(id: number) {
        this.charge(id);
      }
    }
    @Module({ imports: [StanModule.forRoot({ service: 'orders' })], controllers: [Orders] })
    class AppModule {}

    const harness = await StanTestHarness.start({ module: AppModule, broker: 'jetstream' });
    cleanUpAfterTest(() => harness.close());
    const subjects = ['order:placed', 'order:renewed'];
    for (let id = 0; id < count; id += 1) await harness.emit(subjects[id % 2]!, id);
    await eventually(() => subjects.flatMap((subject) => harness.facts('acked', subject)).length === count);
    isFixed = true;
    return { url: harness.broker.url, handled };
  }

  it('has a script that replays all dead letters', async () => {
    const { url, handled } = await startWithDeadLetters();
    vi.stubEnv('NATS_URL', url);
    const log = vi.spyOn(console, 'log').mockReturnValue();
    cleanUpAfterTest(() => {
      vi.unstubAllEnvs();
      log.mockRestore();
    });
    await import(join(adminFolder, 'replay-all.ts'));
    expect(log).toHaveBeenCalledWith(`replayed ${count} dead letters`);
    await eventually(() => new Set(handled).size === count);
  });

  it('has a loop that replays every page of a list, in each queue', async () => {
    const { url, handled } = await startWithDeadLetters();
    const admin = new StanAdmin({ servers: url, driver: jetstream() });
    cleanUpAfterTest(() => admin.close());
    const { replayTimeouts } = await import(join(adminFolder, 'replay-timeouts.ts'));
    await replayTimeouts(admin, 'orders');
    await eventually(() => new Set(handled).size === count);
  });
});

describe('docs/operations/observability.md', () => {
  it('has a module that serves health, and metrics in the format of Prometheus', async () => {
    const { AppModule } = await import(join(observabilityFolder, 'app.module.ts'));
    let url;
    const harness = await StanTestHarness.start({
      broker: 'jetstream',
      app: async () => {
        const app = await NestFactory.create(AppModule, { logger: false });
        await startService(app, 0, '127.0.0.1');
        url = await app.getUrl();
        return app;
      },
    });
    cleanUpAfterTest(() => harness.close().finally(() => register.clear()));

    await eventually(async () => expect(await (await fetch(`${url}/health`)).json()).toMatchObject({ status: 'ok' }));
    const metrics = await fetch(`${url}/metrics`);
    expect(metrics.headers.get('content-type')).toMatch(/^text\/plain/);
    expect(await metrics.text()).toContain('stan_session_up');
  });
});
