import { Controller } from '@nestjs/common';
import type { NestInterceptor, PipeTransform } from '@nestjs/common';
import { Ctx, Payload } from '@nestjs/microservices';
import { defineEvents, StanContext } from 'nestjs-stan';
import type { StanServerOptions } from 'nestjs-stan';
import { startFakeApp } from './fake-app.js';
import { latch } from './wait.js';

export interface PipedHandler {
  /** The declared type of the parameter; by default the schema. `Readonly<…>` compiles to `Object`. */
  readonly type?: unknown;
  readonly property?: string;
  readonly pipes?: readonly PipeTransform[];
  readonly interceptor?: NestInterceptor;
  /** Replaces the contract's decorator for the subject `paid`. */
  readonly Pattern?: MethodDecorator;
  readonly server?: Partial<StanServerOptions>;
}

export function createController(
  Pattern: MethodDecorator,
  { type, property }: Pick<PipedHandler, 'type' | 'property'>,
  handle: (...args: never[]) => unknown,
) {
  @Controller()
  class Listener {
    @Pattern
    handle(@Payload(property) data: never, @Ctx() context: never): unknown {
      return handle(data, context);
    }
  }
  Reflect.defineMetadata('design:paramtypes', [type, StanContext], Listener.prototype, 'handle');
  return Listener;
}

/** Starts one handler with a contract and global pipes on the fake driver. */
export async function startPipedHandler(schema, setUp: PipedHandler = {}) {
  const { pipes = [], interceptor, Pattern = defineEvents({ paid: schema }).EventPattern('paid') } = setUp;
  let received = latch<never>();
  const { app, server, driver } = await startFakeApp({
    controllers: [createController(Pattern, { type: schema, ...setUp }, (data) => received.open(data))],
    server: setUp.server,
    configure(app) {
      app.useGlobalPipes(...pipes);
      if (interceptor !== undefined) app.useGlobalInterceptors(interceptor);
    },
  });
  server.on('handlerError', () => received.open('failed' as never));
  return {
    app,
    /** Resolves with the handler's argument, or with the text `failed`. */
    receive(sent: object) {
      received = latch();
      driver.subscriptions[0].deliver({ data: JSON.stringify(sent) });
      return received.wait();
    },
  };
}
