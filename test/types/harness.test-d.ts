import { StanTestHarness } from 'nestjs-stan/testing';
import type { StanTestHarnessOptions } from 'nestjs-stan/testing';
import { expectTypeOf } from 'vitest';

expectTypeOf<Parameters<typeof StanTestHarness.start>[0]>().toEqualTypeOf<StanTestHarnessOptions>();

declare const broker: 'stan' | 'jetstream';
expectTypeOf(StanTestHarness.start({ broker })).toEqualTypeOf<Promise<StanTestHarness>>();
