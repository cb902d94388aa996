import { Module } from '@nestjs/common';
import { ClientStan, StanModule } from 'nestjs-stan';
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
