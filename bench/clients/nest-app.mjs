import { Catch, Controller, Module, UseFilters, UseGuards, UseInterceptors, ValidationPipe } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Ctx, EventPattern, Payload, RpcException } from '@nestjs/microservices';
import { tap, throwError } from 'rxjs';

import { payloads } from './payloads.mjs';

/**
 * Starts the same Nest microservice on any transport, and resolves with the function that closes it.
 * @param {object} app
 * @param {string} app.handler a name that ends in `pipe` has a ValidationPipe; `interceptor` has an interceptor and a
 *   filter; `guard` has all three and a guard; `bare` is synchronous; `io` awaits `onEvent`
 * @param {(context: object) => void} [app.ack] for transports that leave the ack to the handler
 * @param {(subject: string) => Function} [app.pattern] the decorator of the handler
 */
export async function startNestApp({
  strategy,
  subjects,
  handler,
  size = 'small',
  onEvent,
  ack,
  pattern = EventPattern,
}) {
  const isValidated = handler.endsWith('pipe') || handler === 'guard';
  const payloadType = isValidated && handler !== 'zod-and-pipe' ? payloads[size].class : Object;
  class Listener {}
  for (const [index, subject] of subjects.entries()) {
    const method = [Listener.prototype, `handle${index}`];
    Listener.prototype[method[1]] = createMethod(handler, onEvent, ack);
    Payload()(...method, 0);
    Ctx()(...method, 1);
    Reflect.defineMetadata('design:paramtypes', [payloadType, Object], ...method);
    pattern(subject)(...method, Object.getOwnPropertyDescriptor(...method));
  }
  if (handler === 'guard') UseGuards(AllowAllGuard)(Listener);
  if (handler === 'guard' || handler === 'interceptor') {
    UseInterceptors(CountingInterceptor)(Listener);
    UseFilters(RpcExceptionFilter)(Listener);
  }
  Controller()(Listener);
  class AppModule {}
  Module({ controllers: [Listener] })(AppModule);

  const app = await NestFactory.createMicroservice(AppModule, { strategy, logger: ['error'], abortOnError: false });
  if (isValidated) app.useGlobalPipes(new ValidationPipe({ transform: true, whitelist: true }));
  await app.listen();
  return () => app.close();
}

function createMethod(handler, onEvent, ack) {
  if (handler === 'bare')
    return (data, context) => {
      onEvent(data);
      ack?.(context);
    };
  return async (data, context) => {
    if (handler === 'io') await onEvent(data, context);
    else onEvent(data);
    ack?.(context);
  };
}

class AllowAllGuard {
  canActivate() {
    return true;
  }
}

class CountingInterceptor {
  count = 0;

  intercept(_context, next) {
    return next.handle().pipe(tap(() => (this.count += 1)));
  }
}

class RpcExceptionFilter {
  catch(error) {
    return throwError(() => error.getError());
  }
}
Catch(RpcException)(RpcExceptionFilter);
