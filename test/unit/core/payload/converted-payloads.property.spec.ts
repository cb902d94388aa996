import { inspect, isDeepStrictEqual } from 'node:util';
import { UsePipes, ValidationPipe } from '@nestjs/common';
import { Expose, Transform, Type } from 'class-transformer';
import { Allow, IsDate, IsInt, IsOptional, IsString, ValidateNested } from 'class-validator';
import fc from 'fast-check';
import { ObjectId } from 'mongodb';
import { defineEvents } from 'nestjs-stan';
import { expect, it } from 'vitest';
import { startFakeApp } from '../../../support/fake-app.js';
import { createController, HiddenId } from '../../../support/piped-handler.js';
import { latch } from '../../../support/wait.js';

const toCents = Transform(({ value }) => Math.round(value * 100));
const toObjectId = Transform(({ value }) => new ObjectId(value));

class Line {
  @toCents @IsInt() amount!: number;
}
class Method {
  @IsString() holder!: string;
}
class Card extends Method {
  @IsString() digits!: string;
}
const toMethod = Type(() => Method, { discriminator: { property: 'kind', subTypes: [{ name: 'card', value: Card }] } });

const text = fc.constantFrom('Ada', ' Ada ', '7');
const euros = fc.constantFrom(0, 19.99, 5);
const hex = fc.constantFrom('a'.repeat(24), '0123456789abcdef01234567');
const card = fc.record({ kind: fc.constant('card'), holder: text, digits: text });
const absent = fc.constant(undefined);

/** Each kind of property: its decorators, the type that the compiler records, and the values that are sent. */
const kinds = {
  plain: { decorators: [IsString()], type: String, values: text },
  untyped: { decorators: [Allow()], type: Number, values: fc.constantFrom('4', 4) },
  trimmed: { decorators: [Transform(({ value }) => value.trim()), IsString()], type: String, values: text },
  date: { decorators: [Type(() => Date), IsDate()], type: Date, values: fc.constant('2026-01-02T03:04:05.000Z') },
  cents: { decorators: [toCents, IsInt()], type: Number, values: euros },
  renamed: { decorators: [Expose({ name: 'sent_as' }), IsOptional(), IsString()], type: String, values: text },
  optionalCents: { decorators: [toCents, IsOptional(), IsInt()], type: Number, values: fc.oneof(absent, euros) },
  optionalList: { decorators: [Transform(({ value }) => value ?? []), IsOptional()], type: Array, values: absent },
  optionalId: { decorators: [toObjectId, IsOptional()], type: Object, values: fc.oneof(absent, hex) },
  nested: { decorators: [Type(() => Line), ValidateNested()], type: Line, values: fc.record({ amount: euros }) },
  method: { decorators: [toMethod, ValidateNested()], type: Method, values: card },
  methods: { decorators: [toMethod, ValidateNested()], type: Array, values: fc.array(card, { maxLength: 2 }) },
  objectId: { decorators: [toObjectId, Allow()], type: Object, values: hex },
  hiddenId: { decorators: [Transform(({ value }) => new HiddenId(value)), Allow()], type: Object, values: hex },
};

const pipeOptions = [
  {},
  { whitelist: true },
  { transform: true },
  { transform: true, whitelist: true, forbidNonWhitelisted: true },
  { transform: true, transformOptions: { enableImplicitConversion: true } },
];

const payloads = fc.record({
  values: fc
    .subarray(Object.keys(kinds), { minLength: 1, maxLength: 3 })
    .chain((names) => fc.record(Object.fromEntries(names.map((name) => [name, kinds[name].values])))),
  // From the target ES2022 on, a class defines each of its fields as undefined.
  definesFields: fc.boolean(),
});

function createClass({ values, definesFields }) {
  // eslint-disable-next-line @typescript-eslint/no-extraneous-class -- its properties are generated
  class Payment {
    constructor() {
      if (definesFields) for (const name of Object.keys(values)) this[name] = undefined;
    }
  }
  for (const name of Object.keys(values)) {
    Reflect.defineMetadata('design:type', kinds[name].type, Payment.prototype, name);
    Reflect.decorate(kinds[name].decorators, Payment.prototype, name);
  }
  return Payment;
}

function toJson({ renamed, ...values }): string {
  return JSON.stringify({ ...values, sent_as: renamed });
}

/** Includes the classes, and the private field of an id. */
function describeValue(value: unknown): unknown {
  return [inspect(value, { depth: null, sorted: true }), JSON.stringify(value)];
}

/** Delivers the payload to one handler for each pipe and each way to declare the parameter. */
async function deliver(payload) {
  const handlers = pipeOptions
    .flatMap((options) => ['class', 'subclass', 'Readonly'].map((parameter) => ({ options, parameter })))
    .map(({ options, parameter }, index) => {
      const subject = `paid${index}`;
      // A warning is logged once for each class.
      const Payment = Object.defineProperty(createClass(payload), 'name', { value: subject });
      const contract = defineEvents({ [subject]: Payment });
      const type = { class: Payment, subclass: class extends Payment {}, Readonly: Object }[parameter];
      const outcome = latch<unknown>();
      const controller = createController(contract.EventPattern(subject), { type }, outcome.open);
      UsePipes(new ValidationPipe(options))(controller);
      return { options, parameter, subject, contract, type, outcome, controller };
    });
  const { app, server, driver, warnings } = await startFakeApp({ controllers: handlers.map((one) => one.controller) });
  server.on('handlerError', ({ subject }) => handlers.find((one) => one.subject === subject)?.outcome.open('failed'));
  for (const subscription of driver.subscriptions) subscription.deliver({ data: toJson(payload.values) });
  const received = await Promise.all(handlers.map(({ outcome }) => outcome.wait()));
  await app.close();
  return handlers.map((handler, index) => ({
    ...handler,
    received: received[index],
    warning: warnings().find((text) => text.includes(`${handler.subject} again`)) ?? '',
  }));
}

/** The exceptions that "Contracts and pipes" in the reference lists. */
function isListed({ values, definesFields }, { parameter, options }, name: string): boolean {
  if (parameter === 'Readonly') return false;
  const isAbsent = definesFields && values[name] === undefined;
  if (isAbsent && name === 'optionalList') return true;
  return options.transform !== true && (parameter === 'subclass' || (isAbsent && name === 'optionalId'));
}

/** The trial covers neither a subclass nor `transformOptions`, so the pipe may fail on a converted value. */
function mayFail({ values }, { parameter, options }): boolean {
  const hasObjectId = (values.objectId ?? values.optionalId) !== undefined;
  return parameter === 'subclass' || (parameter === 'class' && hasObjectId && options.transformOptions !== undefined);
}

it("a contract's check leaves the caller's object unchanged", async () => {
  await fc.assert(
    fc.asyncProperty(payloads, async (payload) => {
      const json = toJson(payload.values);
      const given = JSON.parse(json);
      await defineEvents({ paid: createClass(payload) }).check('paid', given);
      expect(JSON.stringify(given)).toBe(json);
    }),
  );
});

it('a handler gets each value as the contract alone or the pipe alone gives it, unless a warning names it', async () => {
  await fc.assert(
    fc.asyncProperty(payloads, async (payload) => {
      const parse = () => JSON.parse(toJson(payload.values));
      const findings: string[] = [];
      for (const handler of await deliver(payload)) {
        const { options, parameter, subject, contract, type, received, warning } = handler;
        const report = (name: string) => findings.push(`${name}: ${parameter}, ${JSON.stringify(options)}`);
        if (received === 'failed') {
          if (!mayFail(payload, handler)) report('failed');
          continue;
        }
        const ofContract = await contract.read(subject, parse());
        const ofPipe = await new ValidationPipe(options).transform(parse(), { type: 'body', metatype: type });
        for (const name of Object.keys(payload.values)) {
          const isFrom = (result) => isDeepStrictEqual(describeValue(result[name]), describeValue(received[name]));
          const isNamed = new RegExp(`"${name}[".]`).test(warning);
          if (isNamed && isFrom(ofContract)) report(`false warning of ${name}`);
          if (!isFrom(ofContract) && !isFrom(ofPipe) && !isNamed && !isListed(payload, handler, name)) report(name);
        }
      }
      expect(findings).toEqual([]);
    }),
    { numRuns: 30 },
  );
});
