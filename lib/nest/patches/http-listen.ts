import type { HttpAdapterHost } from '@nestjs/core';
import type { EventEmitter } from 'node:events';

import { patchMethod } from './patch-method.js';

/** Calls back when `app.listen()` has opened its port. Call it from a lifecycle hook: a test's app has no adapter earlier. */
export function onHttpListening(host: HttpAdapterHost, listener: () => void): void {
  // The adapter of a microservice or an application context is null.
  const { listen$, httpAdapter } = host as Partial<Pick<HttpAdapterHost, 'listen$'>> & { httpAdapter?: object | null };
  if (listen$ !== undefined) {
    listen$.subscribe(listener);
    return;
  }
  // The server's event alone is not enough: supertest also opens a port, for an app that is not meant to be started.
  patchMethod<(this: HttpAdapter, ...args: unknown[]) => unknown>(
    httpAdapter ?? undefined,
    'listen',
    (listen) =>
      function (...args) {
        this.getHttpServer().once('listening', listener);
        return listen.apply(this, args);
      },
  );
}

interface HttpAdapter {
  getHttpServer(): EventEmitter;
}
