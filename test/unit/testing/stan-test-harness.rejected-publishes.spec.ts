import { Controller, Inject, Module } from '@nestjs/common';
import { Payload } from '@nestjs/microservices';
import { ClientStan, StanEventPattern, StanModule } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { StanTestHarness } from 'nestjs-stan/testing';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';

it("shows a rejected publish and a replaced driver in the timeline of the app's own harness", async () => {
  @Module({ imports: [StanModule.forRoot({ service: 'orders', driver: jetstream() })] })
  class AppModule {}
  const onStan = await StanTestHarness.start({ module: AppModule });
  cleanUpAfterTest(() => onStan.close());
  const onJetStream = await StanTestHarness.start({ module: AppModule, broker: 'jetstream' });
  cleanUpAfterTest(() => onJetStream.close());

  await expect(onStan.get(ClientStan).emitAsync('order.expired', 17, { delayMs: 60_000 })).rejects.toThrow();
  expect(onStan.timeline()).toMatch(/order\.expired publish by \S+ FAILED: .*delayMs/);
  expect(onStan.timeline()).toContain("runs on STAN here; to test it on JetStream, pass broker: 'jetstream'");
  expect(onJetStream.timeline()).not.toMatch(/FAILED|runs on STAN/);
});

it('reports a run that ignores an emit() as failed if that event is refused, and as handled once it is stored', async () => {
  @Controller()
  class Invoices {
    constructor(@Inject(ClientStan) private readonly events: ClientStan) {}

    @StanEventPattern('order.placed')
    issue(@Payload() isValid: boolean) {
      this.events.emit('invoice.issued', { cents: isValid ? 1 : 1n });
    }
  }
  @Module({ imports: [StanModule.forRoot({ service: 'billing' })], controllers: [Invoices] })
  class AppModule {}
  const harness = await StanTestHarness.start({ module: AppModule });
  cleanUpAfterTest(() => harness.close());

  await harness.emit('order.placed', true);
  await harness.handled('order.placed');
  expect(harness.facts('emitted', 'invoice.issued')).toHaveLength(1);

  await harness.emit('order.placed', false);
  expect(await harness.failed('order.placed')).toMatchObject({ error: { code: 'STAN_SERIALIZATION_FAILED' } });
  expect(harness.facts('handled', 'order.placed')).toHaveLength(1);
});
