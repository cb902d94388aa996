/* Compile-time tests of the declared errors of requests. */
import { DeclaredError, defineRequests, payload } from 'nestjs-stan';
import type { RequestContract } from 'nestjs-stan';
import { expectTypeOf } from 'vitest';
import { z } from 'zod';

export const billing = defineRequests({
  'card.charge': {
    reply: z.object({ id: z.string() }),
    errors: {
      NOT_FOUND: z.object({}),
      DECLINED: z.object({ reason: z.string() }),
      EXPIRED: z.object({ at: z.string().transform((text) => new Date(text)) }),
    },
  },
  'card.check': { errors: { DECLINED: payload<{ score: number }>(), 404: z.object({}) } },
  'card.list': {},
});

export function create(): void {
  expectTypeOf(billing.error('card.charge', 'DECLINED', { reason: 'no funds' })).toEqualTypeOf<
    DeclaredError<'card.charge', 'DECLINED', { reason: string }>
  >();
  billing.error('card.charge', 'EXPIRED', { at: '2030-01-01' });
  billing.error('card.check', '404', {});
  billing.pick('card.check').error('card.check', 'DECLINED', { score: 1 });

  // @ts-expect-error -- an unknown subject
  billing.error('card.chrage', 'NOT_FOUND', {});
  // @ts-expect-error -- an unknown code
  billing.error('card.charge', 'DECLIEND', { reason: 'no funds' });
  // @ts-expect-error -- the code of another subject
  billing.error('card.check', 'NOT_FOUND', {});
  // @ts-expect-error -- a subject without errors
  billing.error('card.list', 'NOT_FOUND', {});
  // @ts-expect-error -- the data of another subject
  billing.error('card.charge', 'DECLINED', { score: 1 });
  // @ts-expect-error -- the data of another code
  billing.error('card.charge', 'DECLINED', {});
  // @ts-expect-error -- the output of the schema instead of its input
  billing.error('card.charge', 'EXPIRED', { at: new Date() });
  // @ts-expect-error -- a subject that was not picked
  billing.pick('card.check').error('card.charge', 'NOT_FOUND', {});
  // @ts-expect-error -- a code of the transport
  defineRequests({ 'card.charge': { errors: { STAN_NO_REPLY: z.object({}) } } });
}

export function recognize(error: unknown): void {
  if (billing.isError(error, 'card.charge', 'EXPIRED')) {
    expectTypeOf(error).toExtend<Error>();
    expectTypeOf(error.data).toEqualTypeOf<{ at: Date }>();
  }
  if (billing.isError(error, 'card.charge')) {
    expectTypeOf(error.code).toEqualTypeOf<'NOT_FOUND' | 'DECLINED' | 'EXPIRED'>();
    if (error.code === 'DECLINED') expectTypeOf(error.data).toEqualTypeOf<{ reason: string }>();
  }
  if (error instanceof DeclaredError) expectTypeOf(error.message).toBeString();
  // @ts-expect-error -- the code of another subject
  billing.isError(error, 'card.check', 'EXPIRED');
}

/** An annotation without the type of the errors accepts a contract that has some. */
export const annotated: RequestContract<typeof billing.sent, typeof billing.handled>[] = [billing];
