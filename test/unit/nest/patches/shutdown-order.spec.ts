import { Controller } from '@nestjs/common';
import { Ctx } from '@nestjs/microservices';
import { describe, expect, it } from 'vitest';

import { StanContext, StanEventPattern } from '../../../../lib/index.js';
import type { StanSubscriptionOptions } from '../../../../lib/index.js';
import { startFakeApp } from '../../../support/fake-app.js';
import type { FakeAppOptions } from '../../../support/fake-app.js';
import { settled } from '../../../support/fake-clock.js';
import { latch } from '../../../support/wait.js';

const hookNames = ['onModuleDestroy', 'beforeApplicationShutdown'] as const;

describe.each([
  ['a standalone microservice', false],
  ['a hybrid app', true],
])('the shutdown of %s', (_, isHybrid) => {
  function start(
    handle: (context: StanContext) => unknown,
    hooks: object,
    options: StanSubscriptionOptions = {},
    server: FakeAppOptions['server'] = {},
  ) {
    @Controller()
    class Orders {
      @StanEventPattern('placed', options)
      placed(@Ctx() context: StanContext): unknown {
        return handle(context);
      }
    }
    return startFakeApp({
      isHybrid,
      server,
      controllers: [Orders],
      providers: [{ provide: 'hooks', useValue: hooks }],
    });
  }

  it('drains, runs the lifecycle hooks, then closes the session', async () => {
    const steps: string[] = [];
    const mayEnd = latch();
    const hooks = Object.fromEntries(
      [...hookNames, 'onApplicationShutdown'].map((name) => [name, () => void steps.push(name)]),
    );
    const { app, server, driver } = await start(() => mayEnd.promise.then(() => steps.push('handled')), hooks);
    server.serverLifecycle.appShutdown.afterDrain(() => void steps.push('afterDrain'));
    server.serverLifecycle.appShutdown.afterClose(() => void steps.push('afterClose'));
    server.status.subscribe((status) => status === 'closed' && steps.push('closed'));
    driver.subscriptionOf('placed').deliver();
    const closing = app.close();
    await settled();
    expect(steps).toEqual([]);
    mayEnd.open();
    await closing;
    expect(steps).toEqual(['handled', 'afterDrain', ...hookNames, 'closed', 'afterClose', 'onApplicationShutdown']);
  });

  it.each(hookNames)('sends an ack made in %s, and starts no handler during it', async (name) => {
    const batch: StanContext[] = [];
    const hook = async () => {
      for (const context of batch) context.ack();
      subscription.deliver();
      await settled();
    };
    const { app, driver, warnings } = await start(
      (context) => batch.push(context),
      { [name]: hook },
      { ackMode: 'manual' },
    );
    const subscription = driver.subscriptionOf('placed');
    subscription.deliver();
    await settled();
    await app.close();
    expect(subscription.delivered.map(({ acks }) => acks)).toEqual([1, 0]);
    expect([batch.length, warnings()]).toEqual([1, []]);
  });

  it.each(hookNames)('closes the session although %s throws', async (name) => {
    const { app, driver } = await start(() => undefined, { [name]: () => Promise.reject(new Error('no')) });
    // Nest 11 aborts the shutdown; Nest 12 logs the error.
    await app.close().catch(() => undefined);
    expect(driver.isReady()).toBe(false);
  });

  it('acks a handler that outlives the drain, if a hook releases it', async () => {
    const released = latch();
    const handle = () => released.promise.then(settled);
    const hooks = { beforeApplicationShutdown: () => released.open() };
    const { app, driver } = await start(handle, hooks, {}, { drainTimeoutMs: 1 });
    const message = driver.subscriptionOf('placed').deliver()!;
    await app.close();
    expect(message.acks).toBe(1);
  });

  it('does not dead-letter an event whose handler fails because its providers are destroyed', async () => {
    const destroyed = latch();
    const handle = () => destroyed.promise.then(() => Promise.reject(new Error('the pool has ended')));
    const options = { maxDeliveries: 1, deadLetter: { subject: 'dead' } };
    const { app, driver } = await start(handle, { onModuleDestroy: () => destroyed.open() }, options, {
      drainTimeoutMs: 1,
    });
    const message = driver.subscriptionOf('placed').deliver()!;
    await app.close();
    expect([message.acks, driver.attempts]).toEqual([0, []]);
  });

  it('resolves pause() in a hook, and stores no pause', async () => {
    let isPaused = false;
    const onModuleDestroy = async () => {
      await server.pause({ subject: 'placed' });
      isPaused = true;
    };
    const { app, server, driver } = await start(() => undefined, { onModuleDestroy }, {}, { control: 'control' });
    const published = driver.attempts.length;
    await app.close();
    expect([isPaused, driver.attempts.length]).toEqual([true, published]);
  });

  it('warns about acks that come after the session has closed', async () => {
    const batch: StanContext[] = [];
    const { app, driver, warnings } = await start((context) => batch.push(context), {}, { ackMode: 'manual' });
    for (let count = 0; count < 3; count += 1) driver.subscriptionOf('placed').deliver();
    await settled();
    await app.close();
    for (const context of batch) context.ack();
    expect(warnings()).toEqual([expect.stringMatching(/^Orders\.placed: the ack of event 1 of "placed" was not sent/)]);
  });

  it('runs no shutdown step when only the server is closed', async () => {
    const { server, driver } = await start(() => undefined, {});
    let steps = 0;
    server.serverLifecycle.appShutdown.afterDrain(() => void (steps += 1));
    await server.close();
    expect([steps, driver.isReady()]).toEqual([0, false]);
  });
});
