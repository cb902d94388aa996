import { describe, expect, it } from 'vitest';

import type { JsonSchema } from '../../../lib/asyncapi/json-schema.js';
import { checkInclusion } from '../../../lib/asyncapi/schema-inclusion.js';

const order = { $ref: '#/schemas/order' };

/** Compares two documents that differ in the schema `id`, to which `order` refers. */
function compare(schema: JsonSchema, before: unknown, after: unknown, newer = schema): string[] {
  const toDocument = (id: unknown) => ({
    schemas: { order: { properties: { id: { $ref: '#/schemas/id' }, next: order } }, id },
  });
  return checkInclusion({ schema, document: toDocument(before) }, { schema: newer, document: toDocument(after) }).map(
    ({ path, reason }) => `${path}: ${reason}`,
  );
}

const [text, number] = [{ type: 'string' }, { type: 'number' }];

describe.each([
  ['a tuple', { items: [order] }],
  ['a keyword that cannot be compared', { not: order }],
])('a reference in %s', (_, schema) => {
  it('breaks if its target has changed, at any depth', () => {
    expect(compare(schema, text, number)).toEqual([expect.stringContaining('cannot be compared')]);
  });

  it('breaks nothing if only an annotation has changed', () => {
    expect(compare(schema, text, { ...text, description: 'The id' })).toEqual([]);
  });
});

it('reports a referenced schema that has become false', () => {
  expect(compare(order, text, false)).toEqual(['id: is no longer allowed']);
});

describe('{ schemaFormat, schema }', () => {
  it.each(['application/vnd.aai.asyncapi+json;version=3.0.0', 'application/schema+yaml;version=draft-07', undefined])(
    'is compared like a bare schema in the format %s',
    (schemaFormat) => {
      const wrapped = { schemaFormat, schema: order };
      expect(compare(wrapped, text, number)).toEqual(['id: type string is no longer allowed']);
      expect(compare(wrapped, text, { type: ['string', 'null'] })).toEqual([]);
      expect(compare(wrapped, text, text, order)).toEqual([]);
    },
  );

  it('must not change in another format', () => {
    const avro = { schemaFormat: 'application/vnd.apache.avro;version=1.9.0', schema: { $ref: '#/schemas/id' } };
    const record = (name: string) => ({ type: 'record', fields: [{ name, type: 'string' }] });
    expect(compare(avro, record('a'), record('a'))).toEqual([]);
    expect(compare(avro, record('a'), record('b'))).toEqual([': keyword "schema" cannot be compared']);
  });
});

describe.each([
  ['maximum', '1000'],
  ['required', 'id'],
  ['enum', 'a'],
  ['anyOf', {}],
  ['uniqueItems', 'true'],
  ['properties', null],
  ['additionalProperties', 'false'],
])('the malformed keyword %s: %j', (key, value) => {
  it('cannot be added or changed', () => {
    const problems = [`id: keyword "${key}" cannot be compared`];
    expect(compare(order, {}, { [key]: value })).toEqual(problems);
    expect(compare(order, { [key]: 'other' }, { [key]: value })).toEqual(problems);
  });

  it('may stay, or be removed from the accepting schema', () => {
    expect(compare(order, { [key]: value }, { [key]: value })).toEqual([]);
    expect(compare(order, { [key]: value }, {})).toEqual([]);
  });
});
