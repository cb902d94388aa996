import { Exclude, Expose, Type } from 'class-transformer';
import { IsInt, ValidateNested } from 'class-validator';
import { defineEvents } from 'nestjs-stan';
import * as v from 'valibot';
import { describe, expect, it } from 'vitest';
import * as mini from 'zod/mini';
import { z as z3 } from 'zod/v3';

const check = (schema, data: object) => defineEvents({ event: schema }).check('event', data);
const refusal = (path: string) => ({ issues: [{ path, message: expect.stringContaining('not declared') }] });

class Box {
  kind = 'box';
  // eslint-disable-next-line no-restricted-syntax -- the test needs a real private field
  #content: unknown;
  constructor(content: unknown) {
    this.#content = content;
  }
  open() {
    return this.#content;
  }
}

describe('a sent key that the result lacks, beside a gained key', () => {
  @Exclude()
  class Renaming {
    @Expose({ name: 'id' }) @IsInt() userId!: number;
  }

  it.each([
    ['zod 3 with a default', z3.object({ id: z3.number(), role: z3.string().default('member') })],
    ['zod/mini with a default', mini.object({ id: mini.number(), role: mini._default(mini.string(), 'member') })],
    ['valibot with a default', v.object({ id: v.number(), role: v.optional(v.string(), 'member') })],
    ['a rename', z3.object({ id: z3.number() }).transform(({ id }) => ({ userId: id }))],
    ['a transform to an instance', z3.object({ id: z3.number() }).transform(({ id }) => new Box(id))],
    ['a class that exposes another name', Renaming],
  ])('is refused if %s never reads it', async (_, schema) => {
    await check(schema, { id: 1 });
    await expect(check(schema, { id: 1, hash: 'secret' })).rejects.toMatchObject(refusal('hash'));
  });

  it.each([
    ['an object', (raw: unknown) => ({ raw })],
    ['a Map', (raw: unknown) => ({ all: new Map([['raw', raw]]) })],
    ['a private field', (raw: unknown) => new Box(raw)],
  ])('is accepted if the schema passes its object on in %s', async (_, wrap) => {
    await expect(check(z3.unknown().transform(wrap), { id: 1 })).resolves.toBeUndefined();
  });
});

it('refuses an undeclared property in an entry of a Map', async () => {
  class Member {
    @IsInt() id!: number;
  }
  class Team {
    @Type(() => Member) @ValidateNested() members!: Map<string, Member>;
  }
  await check(Team, { members: { ann: { id: 1 } } });
  const sent = check(Team, { members: { ann: { id: 1, hash: 'secret' } } });
  await expect(sent).rejects.toMatchObject(refusal('members.ann.hash'));
});
