// @module-tag slow
import { Controller, Get, Sse } from '@nestjs/common';
import type { Type } from '@nestjs/common';
import { once } from 'node:events';
import { Agent, get, request as sendRequest } from 'node:http';
import type { IncomingMessage } from 'node:http';
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { Test } from '@nestjs/testing';
import { ClientStan, StanModule, startService } from 'nestjs-stan';
import { BehaviorSubject } from 'rxjs';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../../support/cleanup.js';
import { eventually, latch, quietFor, withDeadline } from '../../../support/wait.js';

async function startApp(controller: Type, hasOtherHeader = true) {
  const module = await Test.createTestingModule({
    imports: [StanModule.forRoot({ service: 'feed' })],
    controllers: [controller],
  })
    .overrideProvider(ClientStan)
    .useValue({})
    .compile();
  const app = module.createNestApplication({ logger: false });
  app.getHttpAdapter().getInstance().set('x-powered-by', hasOtherHeader);
  cleanUpAfterTest(() => app.getHttpServer().closeAllConnections());
  await startService(app, { port: 0, hostname: '127.0.0.1', enableShutdownHooks: false });
  return app;
}

it.each([true, false])(
  'a shutdown ends SSE connections after the hooks, and lets other requests finish (X-Powered-By: %s)',
  async (hasOtherHeader) => {
    const news = new BehaviorSubject({ data: 'hello' });
    const [requested, mayRespond] = [latch(), latch()];
    @Controller()
    class Pages {
      @Sse('feed')
      feed() {
        return news;
      }

      @Get('report')
      async report() {
        requested.open();
        await mayRespond.promise;
        return 'the report';
      }

      beforeApplicationShutdown() {
        news.next({ data: 'goodbye' });
      }
    }
    const app = await startApp(Pages, hasOtherHeader);
    const url = await app.getUrl();
    const feed = await fetch(`${url}/feed`);
    const report = fetch(`${url}/report`, { headers: { connection: 'close' } });
    await requested.wait();

    const closing = app.close();
    let received = '';
    const read = async () => {
      for await (const chunk of feed.body!) received += Buffer.from(chunk).toString();
    };
    await withDeadline(read().catch(() => undefined));
    expect(received).toContain('goodbye');
    mayRespond.open();
    expect(await (await report).text()).toBe('the report');
    await withDeadline(closing);
  },
);

it('a shutdown ends under keep-alive traffic and with a silent connection, after the running request', async () => {
  const [requested, mayRespond] = [latch(), latch()];
  @Controller()
  class Pages {
    @Get()
    async report() {
      requested.open();
      await mayRespond.promise;
      return 'the report';
    }
  }
  const app = await startApp(Pages);
  const url = new URL(await app.getUrl());
  const silent = connect(Number(url.port), url.hostname).on('error', () => undefined);
  await once(silent, 'connect');
  const agent = new Agent({ keepAlive: true, maxSockets: 1 });
  cleanUpAfterTest(() => agent.destroy());
  const request = () =>
    new Promise<IncomingMessage>((resolve, reject) => get(url, { agent }, resolve).on('error', reject));
  const running = request().then(text);
  const next = request().catch((error: unknown) => error);
  await requested.wait();

  const closing = app.close();
  await eventually(() => !app.getHttpServer().listening);
  mayRespond.open();
  expect(await running).toBe('the report');
  expect(await next).toMatchObject({ code: 'ECONNREFUSED' });
  await withDeadline(closing);
});

it("a shutdown lets a request finish that the app has taken from 'checkContinue'", async () => {
  @Controller()
  class Pages {}
  const app = await startApp(Pages);
  const server = app.getHttpServer();
  const accepted = once(server, 'checkContinue');
  server.on('checkContinue', () => undefined);
  const upload = sendRequest(await app.getUrl(), { method: 'PUT', agent: false, headers: { expect: '100-continue' } });
  const reply = once(upload, 'response').then(([response]) => text(response), String);
  upload.end('file');
  const [, response] = await accepted;

  const closing = app.close();
  await eventually(() => !server.listening);
  await quietFor(1_500); // longer than a connection without a request is kept
  response.end('stored');
  expect(await reply).toBe('stored');
  await withDeadline(closing);
});

it("a shutdown ends a request that hangs once the HTTP server's own timeout has passed", async () => {
  const requested = latch();
  @Controller()
  class Pages {
    @Get()
    report() {
      requested.open();
      return new Promise(() => undefined);
    }
  }
  const app = await startApp(Pages);
  const connected = once(app.getHttpServer(), 'connection');
  app.getHttpServer().setTimeout(60_000);
  const reply = fetch(await app.getUrl()).catch((error: unknown) => error);
  const [socket] = await connected;
  await requested.wait();

  const closing = app.close();
  await eventually(() => !app.getHttpServer().listening);
  expect(socket).toMatchObject({ destroyed: false, timeout: 60_000 });
  socket.setTimeout(1);
  expect(await reply).toBeInstanceOf(Error);
  await withDeadline(closing);
});
