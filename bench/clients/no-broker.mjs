// The least that any transport costs: Nest's own `handleEvent()`, fed with JSON from memory.
import { setImmediate as nextTurn } from 'node:timers/promises';

import { BaseRpcContext, Server } from '@nestjs/microservices';

import { startNestApp } from './nest-app.mjs';

/** About as many events as one read from a socket yields. */
const burst = 256;

export async function subscribe(_broker, { subjects, handler }, onEvent, { count, event }) {
  const strategy = new InMemoryServer();
  const close = await startNestApp({ strategy, subjects, handler, onEvent });
  const [[pattern], text] = [subjects, JSON.stringify(event)];
  for (let index = 0; index < count; index += 1) {
    void strategy.handleEvent(pattern, { pattern, data: JSON.parse(text) }, new BaseRpcContext([]));
    if (index % burst === burst - 1) await nextTurn();
  }
  return close;
}

class InMemoryServer extends Server {
  listen(callback) {
    callback();
  }

  close() {}
}
