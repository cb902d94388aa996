// The dashboard of the packed package on both adapters, behind a guard and a prefix, on the broker of the app's module.
import 'reflect-metadata';
import assert from 'node:assert/strict';
import { Module } from '@nestjs/common';
import type { CanActivate, ExecutionContext } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { ClientStan, StanModule } from 'nestjs-stan';
import { StanBroker } from 'nestjs-stan/broker';
import { StanDashboardModule } from 'nestjs-stan/dashboard';

interface AppRequest {
  readonly headers: Record<string, string | undefined>;
}

class UserGuard implements CanActivate {
  canActivate(context: ExecutionContext): boolean {
    return context.switchToHttp().getRequest<AppRequest>().headers['x-user'] !== undefined;
  }
}

async function main(): Promise<void> {
  const broker = await StanBroker.start({ port: 0, monitoringPort: 0 });
  for (const isFastify of [false, true]) {
    @Module({
      imports: [
        StanModule.forRoot({ service: 'orders', servers: broker.url, clusterId: broker.clusterId }),
        StanDashboardModule.forRoot({
          auth: { guards: [UserGuard] },
          user: (request: AppRequest) => request.headers['x-user'],
          admin: { monitoring: broker.monitoringUrl },
        }),
      ],
    })
    class AppModule {}

    const app = isFastify
      ? await NestFactory.create(AppModule, new FastifyAdapter(), { logger: false })
      : await NestFactory.create(AppModule, { logger: false });
    await app.get(ClientStan).emitAsync('order.created', { id: 'a', token: 'b' });
    await app.setGlobalPrefix('v1').listen(0, '127.0.0.1');
    const url = `${await app.getUrl()}/v1/stan`;
    const headers = { 'x-user': 'on-call', 'content-type': 'application/json' };
    const get = async (path: string): Promise<string> => (await fetch(url + path, { headers })).text();

    assert.equal((await fetch(url)).status, 403);
    assert.match(await get(''), /src="\?file=app\.js"/);
    assert.match(await get('/app.js'), /Dead letters/);
    assert.match(await get('/api/info'), /"user":"on-call"/);
    assert.match(await get('/api/overview'), /"unavailable":\[\]/);
    assert.match(await get('/api/events?subject=order.created&id=a'), /\[redacted\]/);
    const refused = await fetch(`${url}/api/pause`, { method: 'POST', headers, body: '{}' });
    assert.match(await refused.text(), /STAN_READ_ONLY/);
    await app.close();
  }
  await broker.close();
}

main().catch((error: unknown) => {
  console.error(error);
  process.exit(1);
});
