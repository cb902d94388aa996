import { Exclude, instanceToPlain, Transform, TransformationType, Type } from 'class-transformer';
import type { TransformFnParams, TransformOptions } from 'class-transformer';
import { Allow, IsInt, IsString, Max, ValidateNested } from 'class-validator';
import { defineEvents, defineRequests, firstVersion, payload } from 'nestjs-stan';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';

class Serializable {
  toJSON() {
    return instanceToPlain(this);
  }
}
const toCents = ({ value }: TransformFnParams) => Math.round(value * 100);

function definePrice(transform: (params: TransformFnParams) => unknown, options?: TransformOptions) {
  class Price extends Serializable {
    @Transform(transform, options) @Max(1_000_000) amount = 19.99;
  }
  return Price;
}

async function receive(schema, data: object) {
  const contract = defineEvents({ event: schema });
  return contract.read('event', JSON.parse(JSON.stringify(await contract.toJson('event', data))));
}

const refusal = (path: string, text: string) => ({ issues: [{ path, message: expect.stringContaining(text) }] });

describe('a toJSON() that runs a @Transform', () => {
  const Price = definePrice(toCents);

  it('is refused if a receiver would convert the value again', async () => {
    await expect(receive(Price, new Price())).rejects.toMatchObject(refusal('amount', 'toClassOnly'));
  });

  it('is refused for an instance inside the one that has the toJSON()', async () => {
    class Line {
      @Transform(toCents) @IsInt() amount = 2;
    }
    class Order extends Serializable {
      @Type(() => Line) @ValidateNested() lines = [new Line()];
    }
    await expect(receive(Order, new Order())).rejects.toMatchObject(refusal('lines.0.amount', 'toClassOnly'));
  });

  it('is named if the second conversion makes the value invalid', async () => {
    const price = Object.assign(new Price(), { amount: 500 });
    await expect(receive(Price, price)).rejects.toMatchObject(refusal('amount', 'toClassOnly'));
  });

  it.each(['request', 'reply'] as const)('is refused in a %s', async (part) => {
    const rules = defineRequests({ quote: { request: Price, reply: Price } }).rules.get('quote');
    await expect(rules.toWire(part, new Price())).rejects.toMatchObject(refusal('amount', 'toClassOnly'));
  });

  it.each([
    [1, Price],
    [2, firstVersion(payload<object>()).next(Price, (old) => old)],
  ])('is refused for a serializer at version %i', async (_, priced) => {
    const contract = defineEvents({ priced });
    const checked = contract.check('priced', new Price(), { serializer: { serialize: String } });
    await expect(checked).rejects.toMatchObject(refusal('amount', 'toClassOnly'));
  });

  const symmetric = (params: TransformFnParams) =>
    params.type === TransformationType.CLASS_TO_PLAIN ? toCents(params) : params.value / 100;

  it.each([
    ['has toClassOnly', definePrice(toCents, { toClassOnly: true }), 1999],
    ['has toPlainOnly', definePrice(toCents, { toPlainOnly: true }), 1999],
    ['changes nothing the second time', definePrice(({ value }) => Math.round(value)), 20],
    ['converts the value back', definePrice(symmetric), 19.99],
  ])('is accepted if the transform %s', async (_, Type, amount) => {
    expect(await receive(Type, new Type())).toMatchObject({ amount });
  });

  it("is accepted if the contract's class has no transform", async () => {
    class Label {
      @Type(() => String) @Allow() amount!: string;
    }
    expect(await receive(Label, new Price())).toMatchObject({ amount: '1999' });
  });
});

describe('a toJSON() that hides a property', () => {
  class User extends Serializable {
    @Exclude({ toPlainOnly: true }) @IsString() email = 'ann@example.com';
  }
  class Team extends Serializable {
    owner = new User();
  }
  class Joined {
    @IsString() email!: string;
  }
  const user = z.object({ email: z.string() });

  it.each([
    ['a class', Joined, new User(), 'email'],
    ['a schema', user, new User(), 'email'],
    ['a nested schema', z.object({ owner: user }), new Team(), 'owner.email'],
  ])('is named in the error if %s requires the property', async (_, schema, data, path) => {
    await expect(receive(schema, data)).rejects.toMatchObject(refusal(path, 'toJSON()'));
  });

  it('is not blamed for a property that the object lacks', async () => {
    await expect(receive(z.object({ id: z.int() }), new User())).rejects.toMatchObject({
      issues: [{ path: 'id', message: expect.not.stringContaining('toJSON') }],
    });
  });

  it('may leave out an optional property of a nested object', async () => {
    expect(await receive(z.object({ owner: user.partial() }), new Team())).toEqual({ owner: {} });
  });
});
