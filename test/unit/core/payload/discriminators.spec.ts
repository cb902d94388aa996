import { Exclude, Expose, plainToClass, Transform, Type } from 'class-transformer';
import { Allow, IsInt, IsString, ValidateNested } from 'class-validator';
import { defineEvents, firstVersion } from 'nestjs-stan';
import { describe, expect, it } from 'vitest';

class Method {
  @IsString() holder!: string;
}
class Card extends Method {
  @Transform(({ obj, value }) => (delete obj.cvc, value)) @IsString() digits!: string;
}
const discriminator = { property: 'kind', subTypes: [{ name: 'card', value: Card }] };
const toMethod = Type(() => Method, { discriminator });

class Checkout {
  @toMethod @ValidateNested() method!: Method | Method[];
}
class Renamed {
  @Expose({ name: 'paid_with' }) @toMethod @ValidateNested() method!: Method;
}
class Order {
  @Type(() => Checkout) @ValidateNested() checkouts!: Checkout[];
}

const createCard = () => ({ holder: 'Ada', kind: 'card', digits: '42' });
/** Only for a custom serializer does the check run on the caller's own object. */
const check = (type, payload) =>
  defineEvents({ paid: type }).check('paid', payload, { serializer: { serialize: String } });

class Entity {
  constructor(fields: object) {
    Object.assign(this, fields);
  }
  toJSON() {
    return { ...this };
  }
}

describe("a contract's check for a serializer", () => {
  const shared = createCard();

  it.each([
    ['a plain object', Checkout, { method: createCard() }],
    ['the items of an array', Checkout, { method: [createCard(), createCard()] }],
    ['an object that occurs twice', Checkout, { method: [shared, shared] }],
    ['an instance', Checkout, Object.assign(new Checkout(), { method: Object.assign(new Card(), createCard()) })],
    ['a renamed property', Renamed, { paid_with: createCard() }],
    ['a value that names no subtype', Checkout, { method: { kind: 'cash', holder: 'Ada' } }],
    ['nested entities', Order, new Entity({ checkouts: [new Entity({ method: new Entity(createCard()) })] })],
  ])('keeps the discriminator of %s, in its position', async (_, type, payload) => {
    const json = JSON.stringify(payload);
    await check(type, payload);
    expect(JSON.stringify(payload)).toBe(json);
  });

  it('keeps the discriminator if a later transform throws', async () => {
    class Failing extends Checkout {
      @Transform(({ value }) => value.missing.field) @Allow() note!: string;
    }
    const payload = { method: createCard(), note: 'gift' };
    await expect(check(Failing, payload)).rejects.toMatchObject({ code: 'STAN_INVALID_PAYLOAD' });
    expect(payload.method).toEqual(createCard());
  });

  it('does not put back what a @Transform has deleted', async () => {
    const payload = { method: { ...createCard(), cvc: '123' } };
    await check(Checkout, payload);
    expect(payload.method).toStrictEqual(createCard());
  });

  it('reads no getter that the class does not expose', async () => {
    @Exclude()
    class Created {
      @Expose() @IsInt() id!: number;
    }
    const get = () => expect.unreachable();
    await expect(check(Created, Object.defineProperty({ id: 1 }, 'owner', { enumerable: true, get }))).resolves.toBe(
      undefined,
    );
  });

  it("does not change the app's own conversions", async () => {
    await check(Checkout, { method: createCard() });
    const payload = { method: createCard() };
    plainToClass(Checkout, payload);
    expect(payload.method).not.toHaveProperty('kind');
  });
});

it.each([
  ['an object', Checkout, { method: createCard() }],
  ['the items of an array', Checkout, { method: [createCard(), createCard()] }],
  ['a renamed property', Renamed, { paid_with: createCard() }],
  ['nested objects', Order, { checkouts: [{ method: createCard() }] }],
])('the discriminator of %s is not refused as undeclared', async (_, type, payload) => {
  await expect(defineEvents({ paid: type }).check('paid', payload as never)).resolves.toBeUndefined();
});

it('an upcast that returns the same subtype each time keeps its class', async () => {
  class Old {
    @IsInt() id!: number;
  }
  const method = createCard();
  const shop = defineEvents({ paid: firstVersion(Old).next(Checkout, () => ({ method })) });
  await shop.read('paid', { id: 1 });
  expect((await shop.read('paid', { id: 2 })).method).toBeInstanceOf(Card);
});

it('an upcast passes a subtype on to the next class if that subtype keeps and validates its discriminator', async () => {
  class NamedCard extends Card {
    @IsString() kind!: string;
  }
  const subTypes = [{ name: 'card', value: NamedCard }];
  class Kept {
    @Type(() => Method, { discriminator: { property: 'kind', subTypes }, keepDiscriminatorProperty: true })
    @ValidateNested()
    method!: Method;
  }
  const shop = defineEvents({ paid: firstVersion(Kept).next(Kept, (old) => old) });
  const { method } = await shop.read('paid', { method: createCard() });
  expect(method).toStrictEqual(Object.assign(new NamedCard(), createCard()));
});
