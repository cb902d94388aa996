import { StanTestHarness } from 'nestjs-stan/testing';
import type { StanTestHarnessOptions } from 'nestjs-stan/testing';
import { expectTypeOf } from 'vitest';

type StartOptions = Parameters<typeof StanTestHarness.start>[0];

export const toDeclared = (options: StartOptions): StanTestHarnessOptions => options;
export const toDerived = (options: StanTestHarnessOptions): StartOptions => options;
export const onStan: StartOptions = { broker: 'stan' };
// @ts-expect-error -- not a broker
export const onKafka: StartOptions = { broker: 'kafka' };

declare const broker: 'stan' | 'jetstream';
expectTypeOf(StanTestHarness.start({ broker })).toEqualTypeOf<Promise<StanTestHarness>>();
