// @module-tag slow
import type { CanActivate, DynamicModule, ExecutionContext, INestApplication } from '@nestjs/common';
import { Inject, Module, SetMetadata, UseInterceptors, VersioningType } from '@nestjs/common';
import { NestFactory, Reflector } from '@nestjs/core';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import helmet from 'helmet';
import { StanBroker } from 'nestjs-stan/broker';
import type { StanDashboardOptions } from 'nestjs-stan/dashboard';
import { StanDashboardModule } from 'nestjs-stan/dashboard';
import { map } from 'rxjs';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { routes } from '../../../lib/dashboard/server/routes.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import type { RunningDashboard } from '../../support/dashboard.js';
import { call, parseAuditLines, startDashboardCommand } from '../../support/dashboard.js';
import { collectingLogger } from '../../support/stan-app.js';
import { eventually } from '../../support/wait.js';

let broker: StanBroker;
beforeAll(async () => {
  broker = await StanBroker.start({ port: 0, monitoringPort: 0 });
});
afterAll(() => broker.close());

const admin = () => ({ servers: broker.url, clusterId: broker.clusterId, monitoring: broker.monitoringUrl });
const basic = (user: string, password: string) => ({ authorization: `Basic ${btoa(`${user}:${password}`)}` });
const drop = { service: 'billing', sequences: [1] };
const adapters = { Express: () => new ExpressAdapter(), Fastify: () => new FastifyAdapter() };
type Adapter = keyof typeof adapters;

interface AppOptions {
  readonly path?: string;
  readonly bodyParser?: boolean;
  readonly configure?: (app: INestApplication) => void;
}

async function startApp(
  adapter: Adapter,
  dashboard: DynamicModule,
  { path = 'stan', bodyParser = true, configure }: AppOptions = {},
): Promise<RunningDashboard> {
  @Module({ imports: [dashboard] })
  class AppModule {}
  const logger = collectingLogger();
  const app = await NestFactory.create(AppModule, adapters[adapter](), { logger, bodyParser, abortOnError: false });
  cleanUpAfterTest(() => app.close());
  app.enableCors({ origin: true, credentials: true });
  configure?.(app);
  await app.listen(0, '127.0.0.1');
  return { url: `${await app.getUrl()}/${path}`, audit: () => parseAuditLines(logger.lines.map(({ text }) => text)) };
}

const mount = (options: Partial<StanDashboardOptions<{ headers: Record<string, string> }>>) =>
  StanDashboardModule.forRoot({ auth: 'none', admin: admin(), ...options });

interface Settings {
  readonly password?: string;
  readonly allowsWrites?: boolean;
  readonly allowedHost?: string;
}

const inModule =
  (adapter: Adapter, bodyParser: boolean) =>
  ({ password, allowsWrites, allowedHost }: Settings = {}) =>
    startApp(
      adapter,
      mount({
        ...(password && { auth: { password } }),
        ...(allowsWrites && { readOnly: false }),
        ...(allowedHost && { allowedHosts: [allowedHost] }),
      }),
      { bodyParser },
    );

const inCommand = ({ password, allowsWrites, allowedHost }: Settings = {}) =>
  startDashboardCommand(
    { url: broker.url, clusterId: broker.clusterId, monitoringUrl: broker.monitoringUrl! },
    [...(allowsWrites ? ['--allow-writes'] : []), ...(allowedHost ? ['--allowed-host', allowedHost] : [])],
    password ? { STAN_DASHBOARD_PASSWORD: password } : {},
  );

describe.each([
  ['the command', inCommand],
  ['Express', inModule('Express', true)],
  ['Express without a body parser', inModule('Express', false)],
  ['Fastify', inModule('Fastify', true)],
])('the dashboard in %s', (_, start) => {
  const callRoute = (dashboard: RunningDashboard, route: string, headers: Record<string, string>) =>
    call(dashboard, route, { headers, ...(routes.get(route as never) === 'POST' && { body: drop }) });

  it('serves the page and its files with the security headers', async () => {
    const dashboard = await start();
    const page = await call(dashboard, '');
    const links = [...page.text.matchAll(/"(\?.*?)"/g)].map(([, link]) => new URL(link!, dashboard.url).href);
    const responses = [
      page,
      ...(await Promise.all(links.map((url) => call({ url }, '')))),
      await call(dashboard, 'api/info'),
    ];
    expect(responses.map(({ status, headers }) => `${status} ${headers['content-type']}`)).toEqual(
      ['text/html', 'text/css', 'text/javascript', 'application/json'].map((type) => `200 ${type}; charset=utf-8`),
    );
    for (const { headers } of responses)
      expect(headers).toMatchObject({
        'cache-control': 'no-store',
        'x-content-type-options': 'nosniff',
        'content-security-policy':
          "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self' data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'",
      });
  });

  it('with a password, requires it on every route and accepts any user name and host', async () => {
    const dashboard = await start({ password: 'a:b', allowsWrites: true });
    for (const route of routes.keys())
      for (const headers of [{}, basic('ann', 'a'), basic('a:b', ''), { authorization: 'Bearer a:b' }]) {
        const response = await callRoute(dashboard, route, headers);
        expect([route, response.status, response.headers['www-authenticate']?.slice(0, 5)]).toEqual([
          route,
          401,
          'Basic',
        ]);
      }
    const { body } = await call(dashboard, 'api/info', {
      headers: { ...basic('ann', 'a:b'), host: 'ops.example.com' },
    });
    expect(body).toMatchObject({ user: 'ann', readOnly: false, driver: 'stan', version: expect.stringMatching(/^\d/) });
  });

  it('without authentication, serves only loopback names and allowed hosts', async () => {
    const dashboard = await start({ allowedHost: 'ops.example.com', allowsWrites: true });
    for (const route of routes.keys())
      expect((await callRoute(dashboard, route, { host: '127.0.0.1.example.com' })).body.code).toBe(
        'STAN_UNKNOWN_HOST',
      );
    for (const host of ['localhost:1', '[::1]:1', 'OPS.example.com:8443'])
      expect((await call(dashboard, 'api/info', { headers: { host } })).status).toBe(200);
  });

  it('rejects API requests from other sites, but lets them link to the page', async () => {
    const dashboard = await start({ allowsWrites: true });
    const { origin } = new URL(dashboard.url);
    const foreign = [
      { 'sec-fetch-site': 'cross-site' },
      { 'sec-fetch-site': 'same-site', origin },
      { origin: 'http://127.0.0.1:1' },
      { origin: 'null' },
    ];
    for (const route of [...routes.keys()].filter((name) => name.startsWith('api/')))
      for (const headers of foreign)
        expect(await callRoute(dashboard, route, headers)).toMatchObject({
          status: 403,
          body: { code: 'STAN_CROSS_ORIGIN' },
        });
    for (const headers of [{ origin }, { 'sec-fetch-site': 'same-origin', origin: 'https://proxy.example.com' }])
      expect((await call(dashboard, 'api/info', { headers })).status).toBe(200);
    expect((await call(dashboard, '', { headers: { 'sec-fetch-site': 'cross-site' } })).status).toBe(200);
  });

  it('is read-only by default, and audits each rejected action', async () => {
    const dashboard = await start();
    const actions = [...routes].filter(([, method]) => method === 'POST').map(([route]) => route);
    for (const route of actions)
      expect(await call(dashboard, route, { body: { ...drop, user: 'forged', done: 1 } })).toMatchObject({
        status: 403,
        body: { code: 'STAN_READ_ONLY' },
      });
    const line = { user: expect.stringContaining('@'), ...drop, error: 'STAN_READ_ONLY', message: expect.any(String) };
    expect(dashboard.audit()).toEqual(actions.map((route) => ({ action: route.slice(4), ...line })));
  });

  it('rejects a body that is not JSON, or too large', async () => {
    const dashboard = await start({ allowsWrites: true });
    const post = async (body: object | string, headers = {}) =>
      (await call(dashboard, 'api/dead-letters/drop', { body, headers })).status;
    for (const type of ['text/plain', 'application/x-www-form-urlencoded'])
      expect(await post(drop, { 'content-type': type })).toBe(415);
    for (const body of ['{', '[]']) expect(await post(body)).toBe(400);
    const large = { service: 'x'.repeat(70_000) };
    expect(await post(large)).toBe(413);
    expect(await post(large, { 'transfer-encoding': 'chunked' })).toBe(413);
  });

  it.for<[name: string, path: string, body?: object]>([
    ['service', 'dead-letters'],
    ['service', 'dead-letters?service=a&service=b'],
    ['limit', 'dead-letters?service=a&limit=201'],
    ['state', 'dead-letters?service=a&state=closed'],
    ['sequence', 'dead-letters/entry?service=a&sequence=1e3'],
    ['servce', 'outbox?servce=a'],
    ['subject', 'events?subject=a%20b&id=1'],
    ['since', 'events?subject=a&id=1&since=yesterday'],
    ['where', 'events?subject=a'],
    ['upTo', 'dead-letters/replay', { service: 'a', group: 'g' }],
    ['all', 'dead-letters/drop', { service: 'a', all: true }],
    ['sequences', 'dead-letters/drop', { service: 'a', sequences: [0] }],
    ['target', 'dead-letters/replay', { ...drop, target: 'everyone' }],
    ['by', 'pause', { service: 'a', subject: 'b', by: 'someone else' }],
    ['forMs', 'pause', { service: 'a', subject: 'b', forMs: -1 }],
    ['id', 'outbox/discard', { service: 'a', subject: 'b' }],
    ['upTo', 'parked/skip', { service: 'a', stream: 'b', key: 'c' }],
  ])('names the bad parameter %s of %s in a 400', async ([name, path, body]) => {
    const dashboard = await start({ allowsWrites: true });
    expect(await call(dashboard, `api/${path}`, body && { body })).toMatchObject({
      status: 400,
      body: { code: 'STAN_INVALID_PARAMETER', message: expect.stringContaining(`"${name}"`) },
    });
  });

  it('lists the allowed values of a bad parameter', async () => {
    const dashboard = await start({ allowsWrites: true });
    const skip = { service: 'a', stream: 'b', key: 'c', upTo: 1, ifParked: 'keep' };
    expect((await call(dashboard, 'api/parked/skip', { body: skip })).body.message).toContain('one of delete, reject');
  });
});

describe.each(['Express', 'Fastify'] as const)('StanDashboardModule on %s', (adapter) => {
  @Module({ providers: [{ provide: 'role', useValue: 'admin' }], exports: ['role'] })
  class AuthModule {}

  class RoleGuard implements CanActivate {
    constructor(@Inject('role') private readonly role: string) {}

    canActivate(context: ExecutionContext) {
      return context.switchToHttp().getRequest().headers['x-role'] === this.role;
    }
  }

  const headers = { 'x-role': 'admin' };

  it.each([
    ['forRoot()', () => mount({ auth: { guards: [RoleGuard] }, imports: [AuthModule] })],
    [
      'forRootAsync()',
      () =>
        StanDashboardModule.forRootAsync({
          guards: [RoleGuard],
          imports: [AuthModule],
          inject: ['role'],
          useFactory: (label: string) => ({ label, admin: admin() }),
        }),
    ],
  ])('with %s, puts every route behind the guards and audits the actions that they reject', async (_, create) => {
    const dashboard = await startApp(adapter, create());
    for (const [route, method] of routes)
      expect([route, (await call(dashboard, route, method === 'POST' ? { body: drop } : {})).status]).toEqual([
        route,
        403,
      ]);
    const actions = [...routes].filter(([, method]) => method === 'POST');
    await eventually(() => expect(dashboard.audit()).toHaveLength(actions.length));
    expect(dashboard.audit()[0]).toMatchObject({
      action: 'dead-letters/replay',
      user: null,
      error: 'STAN_UNAUTHORIZED',
    });
    expect((await call(dashboard, 'api/info', { headers: { ...headers, host: 'ops.example.com' } })).status).toBe(200);
  });

  it('decides readOnly and user for each request, and stays read-only unless the function returns false', async () => {
    const readOnly = (request) => (request.headers['x-role'] === 'admin' ? false : (undefined as never));
    const dashboard = await startApp(adapter, mount({ readOnly, user: (request) => request.headers['x-role'] }));
    expect((await call(dashboard, 'api/info', { headers })).body).toMatchObject({ user: 'admin', readOnly: false });
    expect((await call(dashboard, 'api/dead-letters/drop', { body: drop })).body.code).toBe('STAN_READ_ONLY');
  });

  it('does not reveal an unexpected error', async () => {
    const user = () => {
      throw new Error('hunter2');
    };
    const { status, text } = await call(await startApp(adapter, mount({ user })), 'api/info');
    expect(status).toBe(500);
    expect(text).not.toContain('hunter2');
  });

  it('gives each route the metadata of decorators, and runs their interceptors once', async () => {
    const Roles = Reflector.createDecorator<string[]>();
    const guard = {
      canActivate: (context: ExecutionContext) =>
        (new Reflector().get(Roles, context.getHandler()) as string[] | undefined)?.includes(
          context.getArgByIndex(0).headers['x-role'],
        ) ?? true,
    };
    let intercepted = 0;
    const counting = UseInterceptors({ intercept: (_context, next) => ((intercepted += 1), next.handle()) });
    const decorators = [Roles(['admin']), counting];
    const dashboard = await startApp(adapter, mount({ auth: { guards: [guard] }, decorators }));
    for (const [route, method] of routes) {
      const request = { headers: { 'x-role': 'customer' }, ...(method === 'POST' && { body: drop }) };
      expect([route, (await call(dashboard, route, request)).status]).toEqual([route, 403]);
    }
    expect((await call(dashboard, 'api/info', { headers: { 'x-role': 'admin' } })).status).toBe(200);
    expect(intercepted).toBe(1);
  });

  it('works with a prefix, versioning, helmet, a wrapping interceptor and a global guard', async () => {
    const dashboard = await startApp(
      adapter,
      mount({ path: 'ops/events', decorators: [SetMetadata('public', true)] }),
      {
        path: 'api/ops/events',
        configure(app) {
          app.setGlobalPrefix('api');
          app.enableVersioning({ type: VersioningType.URI, defaultVersion: '1' });
          app.use(helmet());
          app.useGlobalInterceptors({
            intercept: (_context, next) => next.handle().pipe(map((data: unknown) => ({ data }))),
          });
          app.useGlobalGuards({ canActivate: (context) => Reflect.getMetadata('public', context.getClass()) === true });
        },
      },
    );
    const page = await call(dashboard, '');
    expect((await call({ url: `${dashboard.url}/` }, '')).text).toBe(page.text);
    expect((await call(dashboard, 'app.js')).status).toBe(200);
    expect((await call(dashboard, 'other')).status).toBe(404);
    expect(page.headers['content-security-policy']).toMatch(/^default-src 'none'; script-src 'self'; style/);
    expect((await call(dashboard, 'api/overview')).body).toMatchObject({ subscriptions: [], unavailable: [] });
  });
});
