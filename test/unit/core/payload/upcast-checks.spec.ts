import { Transform } from 'class-transformer';
import { IsArray, IsInt } from 'class-validator';
import { defineEvents, firstVersion } from 'nestjs-stan';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';

const toCents = (euros: number) => Math.round(euros * 100);
const cents = z.number().transform(toCents);
const withValue = (value) => z.object({ value });
const same = (old) => ({ ...old });
const read = (old, upcast, next, sent) =>
  defineEvents({ event: firstVersion(old).next(next, upcast) }).read('event', sent);

class Payment {
  @Transform(({ value }) => toCents(value)) @IsInt() value!: number;
}
class Tagged {
  @Transform(({ obj }) => (obj.value.push('imported'), obj.value)) @IsArray() value!: string[];
}

describe('an upcast fails if a value would be converted twice', () => {
  it.each([
    ['by an inherited transform', Payment, same, class extends Payment {}, 19.99],
    ['by a shared schema', withValue(cents), same, withValue(cents), 19.99],
    ['as a default', withValue(cents.default(250)), same, withValue(cents), undefined],
    ['under another name', withValue(cents), ({ value }) => ({ price: value }), z.object({ price: cents }), 19.99],
    ['in place', Tagged, same, class extends Tagged {}, ['new']],
  ])('%s', async (_, old, upcast, next, value) => {
    await expect(read(old, upcast, next, { value })).rejects.toMatchObject({
      code: 'STAN_INVALID_PAYLOAD',
      issues: [{ path: 'value', message: expect.stringContaining('converted twice') }],
    });
  });
});

it('an upcast fails if it replaces a sent value that the old schema does not declare', async () => {
  const upcast = () => ({ value: 0 });
  await expect(read(z.object({}), upcast, withValue(z.int()), { value: 45 })).rejects.toMatchObject({
    issues: [{ path: 'value', message: expect.stringContaining('in the old schema') }],
  });
  for (const sent of [{}, { value: 0 }, { other: 1 }])
    expect(await read(z.object({}), upcast, withValue(z.int()), sent)).toEqual({ value: 0 });
});

class Free {
  @IsInt() value = 0;
}

it.each([
  ['a schema', withValue(z.int().default(0))],
  ['a class', Free],
])('an upcast fails if it leaves such a value to the default of %s', async (_, next) => {
  await expect(read(z.object({}), same, next, { value: 45 })).rejects.toThrow(/value: was sent/);
  for (const sent of [{}, { value: 0 }]) expect(await read(z.object({}), same, next, sent)).toEqual({ value: 0 });
});

it('an upcast succeeds if it gives a Date for the time that was sent', async () => {
  const value = new Date(0);
  const next = withValue(z.coerce.date());
  expect(await read(z.object({}), () => ({ value }), next, { value: value.toJSON() })).toEqual({ value });
});

it('a later upcast fails if it replaces such a value, but not if an earlier one has kept it', async () => {
  const readThird = (first, second) =>
    defineEvents({
      event: firstVersion(z.object({})).next(withValue(cents.optional()), first).next(withValue(z.int()), second),
    }).read('event', { value: 5 });
  await expect(readThird(same, () => ({ value: 0 }))).rejects.toThrow(/value: was sent/);
  expect(await readThird(() => ({ value: 5 }), same)).toEqual({ value: 500 });
});

describe('an upcast succeeds', () => {
  it.each([
    ['if the old schema keeps its own result', z.string().trim(), same, z.string().toLowerCase(), ' Ann ', 'ann'],
    ['if the old schema rejects its own result', z.string().transform(Number), same, cents, '19.99', 1999],
    ['if the next schema keeps the value', cents, same, z.int(), 19.99, 1999],
    ['if it converts the value back', cents, ({ value }) => ({ value: value / 100 }), cents, 19.99, 1999],
  ])('%s', async (_, old, upcast, next, value, expected) => {
    expect(await read(withValue(old), upcast, withValue(next), { value })).toEqual({ value: expected });
  });

  it.each([
    ['keeps its name', same, 'value'],
    ['is renamed', ({ value, count }) => ({ price: value, count }), 'price'],
  ])(
    'if the value %s, and the next schema changes another property that happens to be equal',
    async (_, upcast, name) => {
      const old = z.object({ value: cents, count: z.int() });
      const next = z.object({ [name]: z.int(), count: z.coerce.string() });
      expect(await read(old, upcast, next, { value: 1, count: 100 })).toEqual({ [name]: 100, count: '100' });
    },
  );
});
