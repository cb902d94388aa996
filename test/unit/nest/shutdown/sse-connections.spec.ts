import { Controller, Get, Sse } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { ClientStan, StanModule, startService } from 'nestjs-stan';
import { BehaviorSubject } from 'rxjs';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../../support/cleanup.js';
import { latch, withDeadline } from '../../../support/wait.js';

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
    const module = await Test.createTestingModule({
      imports: [StanModule.forRoot({ service: 'feed' })],
      controllers: [Pages],
    })
      .overrideProvider(ClientStan)
      .useValue({})
      .compile();
    const app = module.createNestApplication({ logger: false });
    app.getHttpAdapter().getInstance().set('x-powered-by', hasOtherHeader);
    cleanUpAfterTest(() => app.getHttpServer().closeAllConnections());
    await startService(app, { port: 0, hostname: '127.0.0.1', enableShutdownHooks: false });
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
