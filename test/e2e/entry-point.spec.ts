// @module-tag slow
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { rolldown } from 'rolldown';
import { describe, expect, it } from 'vitest';
import webpack from 'webpack';
import { cleanUpAfterTest } from '../support/cleanup.js';

const project = join(import.meta.dirname, '../..');

/** The packages that importing `from` loads in a new process. */
function loadedBy(from: string): string[] {
  const program = `
    import { createRequire } from 'node:module';
    await import('reflect-metadata');
    await import(${JSON.stringify(from)});
    const paths = Object.keys(createRequire(import.meta.url).cache);
    console.log(JSON.stringify(paths.flatMap((path) => /node_modules\\/((?:@[^/]+\\/)?[^/]+)/.exec(path)?.[1] ?? [])));
  `;
  const out = execFileSync(process.execPath, ['--input-type=module', '-e', program], {
    cwd: project,
    encoding: 'utf8',
  });
  return [...new Set(JSON.parse(out) as string[])];
}

describe('the entry points', () => {
  it('the main one loads no optional peer, and loads class-validator only for a contract with a class', () => {
    const loaded = loadedBy('nestjs-stan');
    expect(loaded).toContain('node-nats-streaming');
    for (const peer of [
      'class-validator',
      'class-transformer',
      'class-validator-jsonschema',
      'prom-client',
      '@prometheus-io/client',
      '@nats-io/transport-node',
      'pg',
      'lmdb',
    ])
      expect(loaded).not.toContain(peer);
  });

  it('the main one does not replace Reflect.defineMetadata', () => {
    const program = `
      await import('reflect-metadata');
      const { defineMetadata } = Reflect;
      await import('nestjs-stan');
      console.log(Reflect.defineMetadata === defineMetadata);
    `;
    const args = ['--input-type=module', '-e', program];
    expect(execFileSync(process.execPath, args, { cwd: project, encoding: 'utf8' })).toBe('true\n');
  });

  it('the broker loads neither Nest nor a client nor a store, so that it starts quickly', () => {
    const loaded = loadedBy('nestjs-stan/broker');
    // Every package of Nest brings rxjs or tslib with it.
    for (const name of ['rxjs', 'tslib', 'class-validator', 'node-nats-streaming', 'lmdb'])
      expect(loaded).not.toContain(name);
  });
});

describe('an app bundled into one file, without node_modules', () => {
  const program = `
    import 'reflect-metadata';
    import { Module } from '@nestjs/common';
    import { NestFactory } from '@nestjs/core';
    import { ExpressAdapter } from '@nestjs/platform-express';
    import { Type } from 'class-transformer';
    import { IsString } from 'class-validator';
    import { defineEvents } from 'nestjs-stan';
    import { StanDashboardModule } from 'nestjs-stan/dashboard';
    class TicketCreated {}
    IsString()(TicketCreated.prototype, 'id');
    const events = defineEvents({ 'ticket:created': TicketCreated });
    Type(() => Object, { discriminator: { property: 'kind', subTypes: [] } })(TicketCreated.prototype, 'seat');
    const ticket = { id: 'a', seat: { kind: 'box' } };
    events.read('ticket:created', ticket).then(({ id }) => console.log(id, ticket.seat.kind));

    class AppModule {}
    Module({ imports: [StanDashboardModule.forRoot({ auth: 'none' })] })(AppModule);
    NestFactory.create(AppModule, new ExpressAdapter(), { logger: false }).then(async (app) => {
      await app.listen(0, '127.0.0.1');
      const script = await fetch((await app.getUrl()) + '/stan/app.js');
      console.log((await script.text()).includes('Dead letters'));
      await app.close();
    });
  `;

  // What Nest loads only if an app uses it.
  const unused = /^(@nestjs\/websockets|@grpc\/|(kafkajs|mqtt|ioredis|amqplib|amqp-connection-manager)$)/;

  async function bundleWithRolldown(entry: string, file: string) {
    const build = await rolldown({ input: entry, platform: 'node', external: unused, logLevel: 'silent' });
    // Not `file`: rolldown puts a module of Nest's REPL into a second chunk even without code splitting.
    await build.write({ dir: dirname(file), entryFileNames: basename(file), format: 'cjs', codeSplitting: false });
    await build.close();
  }

  /** The bundler of `nest build --webpack`. */
  async function bundleWithWebpack(entry: string, file: string) {
    const compiler = webpack({
      mode: 'none',
      target: 'node',
      entry,
      output: { path: dirname(file), filename: basename(file) },
      plugins: [new webpack.IgnorePlugin({ resourceRegExp: unused })],
    });
    await promisify(compiler.run.bind(compiler))();
    await promisify(compiler.close.bind(compiler))();
  }

  const bundlers = { rolldown: bundleWithRolldown, webpack: bundleWithWebpack };

  it.each(Object.entries(bundlers))(
    'includes payload validation and the dashboard page when built by %s',
    async (_, bundle) => {
      // Bundle inside the project, so that its packages resolve. The result runs elsewhere.
      mkdirSync(join(project, '.cache'), { recursive: true });
      const sources = mkdtempSync(join(project, '.cache', 'one-file-'));
      const folder = mkdtempSync(join(tmpdir(), 'one-file-'));
      cleanUpAfterTest(() => [sources, folder].forEach((path) => rmSync(path, { recursive: true })));
      writeFileSync(join(sources, 'app.mjs'), program);
      const file = join(folder, 'app.cjs');
      await bundle(join(sources, 'app.mjs'), file);
      // A path into the project would let the bundle load what it lacks.
      writeFileSync(file, readFileSync(file, 'utf8').replaceAll(project, '/nowhere'));
      expect(execFileSync(process.execPath, [file], { cwd: folder, encoding: 'utf8' })).toBe('a box\ntrue\n');
    },
  );
});

describe('an app that webpack bundles without some optional peers', () => {
  it.each([
    ['prom-client', '@prometheus-io/client'],
    ['@prometheus-io/client', 'prom-client'],
  ])('has its metrics in %s and a file store, without %s and lmdb', async (installed, missing) => {
    mkdirSync(join(project, '.cache'), { recursive: true });
    const folder = mkdtempSync(join(project, '.cache', 'without-peers-'));
    cleanUpAfterTest(() => rmSync(folder, { recursive: true }));
    const program = `
      import 'reflect-metadata';
      import { FileStore } from 'nestjs-stan/broker';
      import { StanMetrics } from 'nestjs-stan/prometheus';
      import { register } from '${installed}';
      new StanMetrics({});
      const store = new FileStore({ directory: 'data' });
      await store.open();
      await store.close();
      console.log((await register.metrics()).includes('stan_handled_total'));
    `;
    writeFileSync(join(folder, 'app.mjs'), program);
    const compiler = webpack({
      mode: 'none',
      target: 'node',
      entry: join(folder, 'app.mjs'),
      output: { path: folder, filename: 'app.cjs' },
      resolve: { alias: { [missing]: '/nowhere', lmdb: '/nowhere' } },
      // Bundling these would only take time.
      externals: /^(@nestjs\/|rxjs|class-|node-nats-streaming)/,
      externalsType: 'commonjs',
    });
    const stats = await promisify(compiler.run.bind(compiler))();
    await promisify(compiler.close.bind(compiler))();
    expect(stats?.compilation.errors.map(({ message }) => message)).toEqual([]);
    expect(execFileSync(process.execPath, ['app.cjs'], { cwd: folder, encoding: 'utf8' })).toBe('true\n');
  });
});
