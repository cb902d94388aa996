import { Controller } from '@nestjs/common';
import type { Type } from '@nestjs/common';
import { Ctx, MessagePattern, Payload } from '@nestjs/microservices';
import type { NatsContext, Transport } from '@nestjs/microservices';
import type { ClientStan, RequestContract, StanServerOptions } from 'nestjs-stan';
import { firstValueFrom, lastValueFrom, toArray } from 'rxjs';
import type { Observable } from 'rxjs';
import { upTo } from './contract.js';
import { fresh } from './fresh.js';
import { startStanApp } from './stan-app.js';
import type { StanApp, StanAppOptions } from './stan-app.js';
import { eventually, quietFor } from './wait.js';

export type Respond = (data: never, context: NatsContext) => unknown;

interface ResponderOptions {
  /** Uses the decorator of this contract instead of Nest's. */
  readonly contract?: RequestContract<Record<string, unknown>, Record<string, never>>;
  readonly transport?: Transport | symbol;
  readonly extras?: Record<string, unknown>;
  readonly decorators?: readonly MethodDecorator[];
}

/** Creates a controller with one `@MessagePattern` handler, `Responder.respond`. */
export function createResponder(pattern: unknown, respond: Respond, options: ResponderOptions = {}): Type {
  const { contract, transport, extras = {} } = options;
  const Pattern = contract?.MessagePattern(pattern as string, extras) ?? MessagePattern(pattern, transport, extras);
  @Controller()
  class Responder {
    @Pattern
    respond(@Payload() data: never, @Ctx() context: NatsContext): unknown {
      return respond(data, context);
    }
  }
  const descriptor = Object.getOwnPropertyDescriptor(Responder.prototype, 'respond') ?? {};
  for (const decorate of options.decorators ?? []) decorate(Responder.prototype, 'respond', descriptor);
  return Responder;
}

/** Starts an app with `answerRequests` and one request handler, for the running test. */
export function startResponder(
  broker: StanAppOptions['broker'],
  pattern: unknown,
  respond: Respond,
  server: Partial<StanServerOptions> = {},
): Promise<StanApp> {
  const controllers = [createResponder(pattern, respond)];
  return startStanApp({ broker, controllers, server: { answerRequests: true, ...server } });
}

export function collectReplies(replies: Observable<unknown>): Promise<unknown[]> {
  return lastValueFrom(replies.pipe(toArray()));
}

export const internalError = { status: 'error', message: 'Internal server error' };

/** Replaces the two instances of a service one by one, twice, while 16 callers keep sending. Instances take turns among `brokers`. */
export async function deployUnderLoad(brokers: readonly StanAppOptions['broker'][], client: ClientStan) {
  const subject = fresh('price');
  const result = { sent: 0, runs: 0, failures: [] as unknown[] };
  let [started, isDeploying] = [0, true];
  const startInstance = async () => {
    let ownRuns = 0;
    const respond = async (id: number) => {
      [ownRuns, result.runs] = [ownRuns + 1, result.runs + 1];
      await quietFor(id % 5);
      return id;
    };
    const app = await startResponder(brokers[started++ % brokers.length]!, subject, respond);
    return { app, isBusy: () => ownRuns >= 100 };
  };
  const instances = [await startInstance(), await startInstance()];
  // In a cluster, a subscription takes a moment to reach the other servers.
  await eventually(() => firstValueFrom(client.send(subject, 0)));
  result.runs = 0;
  const callers = upTo(16).map(async () => {
    while (isDeploying) {
      const id = result.sent++;
      const reply = await firstValueFrom(client.send<unknown>(subject, id)).catch((error: unknown) => error);
      if (reply !== id) result.failures.push(reply);
    }
  });
  try {
    for (let step = 0; step < 4; step += 1) {
      instances.push(await startInstance());
      await eventually(() => instances.every(({ isBusy }) => isBusy()), { timeoutMs: 60_000 });
      await instances.shift()?.app.close();
    }
  } finally {
    isDeploying = false;
    await Promise.all(callers);
  }
  return result;
}
