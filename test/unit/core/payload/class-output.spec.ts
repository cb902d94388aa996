import { HttpException } from '@nestjs/common';
import { RpcException } from '@nestjs/microservices';
import { type } from 'arktype';
import { Exclude, Expose, instanceToPlain, Type } from 'class-transformer';
import { Allow, IsInt, IsString, ValidateNested } from 'class-validator';
import { defineEvents, defineRequests, firstVersion, payload } from 'nestjs-stan';
import * as v from 'valibot';
import { describe, expect, it, vi } from 'vitest';
import { z } from 'zod';
import * as mini from 'zod/mini';
import { z as z3 } from 'zod/v3';

import { describeError } from '../../../../lib/core/errors/describe.js';
import { toJsonText } from '../../../../lib/core/payload/json-limits.js';
import { createExclusionReplacer } from '../../../../lib/core/util/excluded-properties.js';
import { toPublicError } from '../../../../lib/nest/patches/request-exceptions.js';

class User {
  id = 1;
  @Exclude() hash?: string = 'secret';
}
class Admin extends User {}
@Exclude()
class View {
  @Expose() id = 1;
  hash?: string = 'secret';
}
const withToJson = (toJSON: (this: User) => unknown) =>
  Object.defineProperty(new User(), 'toJSON', { value: toJSON }) as object;

describe('a property that its class excludes from output', () => {
  it.each([
    ['the payload', new User(), 'hash'],
    ['a subclass in a list', { users: [null, new Admin()] }, 'users.1.hash'],
    ['a class that excludes by default', new View(), 'hash'],
    ['the result of a toJSON()', { toJSON: () => ({ user: new User() }) }, 'user.hash'],
    [
      'a toJSON() that spreads its instance',
      withToJson(function () {
        return { ...this };
      }),
      'hash',
    ],
  ])('is refused in %s, by its path and without its value', (_, data, path) => {
    const send = () => toJsonText(data, 'event');
    expect(send).toThrow(`"${path}": its class hides it with @Exclude(); use instanceToPlain()`);
    expect(send).not.toThrow('secret');
  });

  it("is searched for without a second call of the payload's toJSON()", () => {
    const toJSON = vi.fn(() => ({ id: null, toJSON: () => 'not called by JSON.stringify()' }));
    expect(toJsonText(withToJson(toJSON), 'event')).toBe('{"id":null}');
    expect(toJSON).toHaveBeenCalledOnce();
  });

  class InputOnly {
    @Exclude({ toClassOnly: true }) hash = 'a';
  }

  it.each([
    ['is unset', Object.assign(new User(), { hash: undefined }), { id: 1 }],
    ['is left out by instanceToPlain()', instanceToPlain(new User()), { id: 1 }],
    ['is left out by toJSON()', withToJson(() => ({ id: 1 })), { id: 1 }],
    ['is masked by toJSON()', withToJson(() => ({ hash: '***' })), { hash: '***' }],
    ['is spread', { ...new User() }, { id: 1, hash: 'secret' }],
    ['is excluded only from input', new InputOnly(), { hash: 'a' }],
    ['is unset in a class that excludes by default', Object.assign(new View(), { hash: undefined }), { id: 1 }],
  ])('is no obstacle if it %s', (_, data, sent) => {
    expect(toJsonText(data, 'event')).toBe(JSON.stringify(sent));
  });
});

class Named {
  @IsInt() id!: number;
  @IsString() hash!: string;
}
class Renamed {
  @IsInt() id!: number;
  @Expose({ name: 'hash' }) @IsString() digest!: string;
}
const nesting = (nested) => {
  class Nesting {
    @Type(() => nested) @ValidateNested() users!: object[];
  }
  return Nesting;
};
class Opaque {
  @Allow() users!: object[];
}
const named = {
  zod: z.object({ id: z.int(), hash: z.string() }),
  zod3: z3.object({ id: z3.number(), hash: z3.string() }),
  valibot: v.object({ id: v.number(), hash: v.string() }),
};
const acceptsAll = { '~standard': { version: 1, vendor: 'other', validate: (value) => ({ value }) } };

/** Schemas for `{ users: [new User()] }`. */
const naming = Object.entries({
  zod: z.object({ users: z.array(named.zod) }),
  'zod/mini': mini.object({ users: mini.optional(mini.array(mini.object({ id: mini.int(), hash: mini.string() }))) }),
  'zod 3': z3.object({ users: z3.array(named.zod3.or(z3.null())).optional() }).refine(Boolean),
  'a tuple in a record of zod 3': z3.record(z3.tuple([named.zod3])),
  valibot: v.pipe(v.object({ users: v.optional(v.array(v.union([v.null(), named.valibot]))) }), v.readonly()),
  'a tuple in a record of valibot': v.record(v.string(), v.tuple([named.valibot])),
  arktype: type({ users: type({ id: 'number', hash: 'string' }).array() }),
  'a class': nesting(Named),
  'a class that renames it': nesting(Renamed),
});
const notNaming = Object.entries({
  'z.custom()': z.object({ users: z.array(z.custom()) }),
  'a loose object': z.object({ users: z.array(z.looseObject({ id: z.int() })) }),
  'a record': z.object({ users: z.array(z.record(z.string(), z.unknown())) }),
  'any() of zod 3': z3.object({ users: z3.any(), hash: z3.string().optional() }),
  'any() of valibot': v.object({ users: v.array(v.any()), hash: v.optional(v.string()) }),
  'an open object of arktype': type({ users: type({ id: 'number' }).array() }),
  '@Allow()': Opaque,
  'a library that cannot list properties': acceptsAll,
  'only a type': payload(),
});
const withUser = () => ({ users: [new User()] });

describe.each([
  ['an event', (schema) => defineEvents({ user: schema }).check('user', withUser())],
  ['a request', (request) => defineRequests({ user: { request } }).rules.get('user').toWire('request', withUser())],
])('an excluded property in %s with a contract', (_, send) => {
  it.each(naming)('is accepted if %s names it', async (_name, schema) => {
    await send(schema);
  });

  it.each(notNaming)('is refused with %s', async (_name, schema) => {
    await expect(send(schema)).rejects.toThrow(/users\.0\.hash.*@Exclude\(\)/);
  });
});

it('an excluded property is refused if the version field would hide its class from a serializer', async () => {
  const check = (schema) =>
    defineEvents({ user: firstVersion(schema).next(schema, (old) => old) }).check('user', new User(), {
      serializer: { serialize: (packet) => packet },
    });
  await check(named.zod);
  await expect(check(z.object({ id: z.int() }))).rejects.toThrow('@Exclude()');
  await expect(check(payload())).rejects.toThrow('@Exclude()');
});

describe('an excluded property in a declared error', () => {
  const toWire = (TAKEN) =>
    defineRequests({ user: { errors: { TAKEN } } })
      .rules.get('user')
      .errorToWire('TAKEN', withUser());

  it.each(naming)('is sent if %s names it', async (_, schema) => {
    expect(await toWire(schema)).toEqual({ users: [{ id: 1, hash: 'secret' }] });
  });

  it.each([...notNaming, ['a strict object', z.object({ users: z.array(z.strictObject({ id: z.int() })) })]])(
    'is left out with %s',
    async (_, schema) => {
      expect(await toWire(schema)).toEqual({ users: [{ id: 1 }] });
    },
  );
});

describe('an excluded property in an exception', () => {
  const spreading = withToJson(function () {
    return { ...this };
  });

  it.each([
    ['an entity', new User(), { id: 1 }],
    ['an entity whose toJSON() spreads it', spreading, { id: 1 }],
    ['an entity whose excluded value JSON cannot carry', Object.assign(new User(), { hash: 1n }), { id: 1 }],
    [
      'an entity that holds an error',
      Object.assign(new User(), { error: new Error('no') }),
      { id: 1, error: expect.anything() },
    ],
  ])('is left out of the log, the dead letter and the reply for %s', (_, user, shown) => {
    expect(JSON.parse(describeError(new RpcException({ user })).message)).toEqual({ user: shown });
    expect(toPublicError(new HttpException({ user }, 409)).response).toEqual({ user: shown });
  });

  it('does not hide a cycle', () => {
    const user = new User();
    expect(() => JSON.stringify(Object.assign(user, { user }), createExclusionReplacer())).toThrow('circular');
  });
});
