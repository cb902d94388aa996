import { Controller, Module } from '@nestjs/common';
import { Payload } from '@nestjs/microservices';
import { expect, it, onTestFinished } from 'vitest';

import { NonRetriableException, StanEventPattern, StanModule } from '../../../lib/index.js';
import { StanTestHarness } from '../../../lib/testing/index.js';
import { eventually } from '../../support/wait.js';

const minute = 60_000;

it.each(['delivered', 'replayed'])(
  'on STAN, a %s job that starts late and outlasts its ack wait does not run in an instance that is added',
  async (source) => {
    const runs: { id: number; finish: () => void }[] = [];
    let isBroken = source === 'replayed';

    @Controller()
    class Exports {
      @StanEventPattern('export', { timeoutMs: 4 * minute, ackWaitMs: 4 * minute, concurrency: 1 })
      async run(@Payload() id: number): Promise<void> {
        if (isBroken) throw new NonRetriableException('broken');
        await new Promise<void>((finish) => runs.push({ id, finish }));
      }
    }
    const createApp = (clientId: string) => {
      @Module({ imports: [StanModule.forRoot({ service: 'exports', clientId })], controllers: [Exports] })
      class App {}
      return { module: App };
    };
    const harness = await StanTestHarness.start(createApp('exports-0'));
    onTestFinished(() => {
      for (const { finish } of runs) finish();
      return harness.close();
    });

    for (const id of [1, 2, 3]) await harness.emit('export', id);
    if (isBroken) {
      await harness.acked('export', undefined, { times: 3 });
      isBroken = false;
      for (const { data } of harness.facts('emitted', 'exports:dead')) await harness.emit('exports:dead.replay', data);
    }
    for (const index of [0, 1]) {
      await eventually(() => expect(runs).toHaveLength(index + 1));
      await harness.advance(3 * minute);
      runs[index]!.finish();
    }
    await eventually(() => expect(runs).toHaveLength(3));
    await harness.addApp(createApp('exports-1'));
    await harness.advance(3 * minute);
    const subject = source === 'replayed' ? 'exports:dead.replay' : 'export';
    expect(harness.facts('redelivered', subject)).toMatchObject([{ clientId: 'exports-1' }]);
    runs[2]!.finish();
    await harness.advance(20 * minute);
    expect(runs.map(({ id }) => id)).toEqual([1, 2, 3]);
  },
);
