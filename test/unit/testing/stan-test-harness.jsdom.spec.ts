import { Module } from '@nestjs/common';
import { durableQueue } from 'nestjs-stan';
import { createStanContext, StanTestHarness } from 'nestjs-stan/testing';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { listenerFor } from '../../support/contract.js';

/** Like that of jsdom, its signal is not an EventTarget of Node. */
class ForeignAbortController {
  private readonly listeners = new Set<() => void>();
  readonly signal = {
    aborted: false,
    reason: undefined as unknown,
    addEventListener: (_type: string, listener: () => void) => this.listeners.add(listener),
    removeEventListener: (_type: string, listener: () => void) => this.listeners.delete(listener),
    throwIfAborted() {
      if (this.aborted) throw this.reason;
    },
  };

  abort(reason: unknown = new Error('aborted')): void {
    if (this.signal.aborted) return;
    Object.assign(this.signal, { aborted: true, reason });
    for (const listener of this.listeners) listener();
  }
}

describe('with the AbortController of jsdom', () => {
  beforeEach(() => void vi.stubGlobal('AbortController', ForeignAbortController));
  afterEach(() => void vi.unstubAllGlobals());

  it('createStanContext() returns a context', () => {
    expect(createStanContext().signal.aborted).toBe(false);
  });

  it('a harness runs a handler that reads its signal', async () => {
    @Module({ controllers: [listenerFor('order.placed', {}, (_data, { signal }) => signal.throwIfAborted())] })
    class OrdersModule {}
    const server = { subscription: durableQueue('orders') };
    const harness = await StanTestHarness.start({ module: OrdersModule, server });
    cleanUpAfterTest(() => harness.close());
    await harness.emit('order.placed', {});
    await expect(harness.handled('order.placed')).resolves.toBeDefined();
  });
});
