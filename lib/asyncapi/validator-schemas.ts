import type { PayloadClass } from '../core/payload/schemas.js';

type Keywords = Readonly<Record<string, unknown>>;

/** What class-validator records of one decorator. */
export interface ValidatorMetadata {
  readonly target: PayloadClass;
  readonly propertyName: string;
  readonly constraints: readonly unknown[];
  readonly each: boolean;
}

const text = { type: 'string' };
// With `oneOf`, a tool that does not check formats finds two matches, and rejects every date.
export const date = { anyOf: ['date', 'date-time'].map((format) => ({ ...text, format })) };
// ISO 8601 has more forms than the formats of JSON Schema, such as a time without an offset.
const isoDate = { ...text, description: 'ISO 8601' };

/** The schemas of the validators for which those of class-validator-jsonschema reject valid values, by their names. */
export const validatorSchemas: Readonly<Record<string, Keywords | ((metadata: ValidatorMetadata) => Keywords)>> = {
  customValidation: (metadata) => (metadata.each ? {} : typeOf(primitiveTypes.get(getDeclaredType(metadata)))),
  isEmpty: { enum: ['', null] },
  isEnum: ({ constraints: [entity] }) => oneOfValues(Object.values(entity as object)),
  isIn: ({ constraints: [values] }) => oneOfValues(values as unknown[]),
  isNotIn: ({ constraints: [values] }) => ({ not: oneOfValues(values as unknown[]) }),
  isDate: date,
  minDate: date,
  maxDate: date,
  isDateString: isoDate,
  isIso8601: isoDate,
  isBooleanString: { ...text, enum: ['true', 'false', '1', '0'] },
  // The Arabic locales have a decimal separator of their own.
  isNumberString: matching('^[-+]?([0-9]*[.,٫])?[0-9]+$'),
  isAlpha: ({ constraints: [locale] }) => (locale === undefined ? matching('^[a-zA-Z]+$') : text),
  isAlphanumeric: ({ constraints: [locale] }) => (locale === undefined ? matching('^[0-9a-zA-Z]+$') : text),
  isHexColor: matching('^#?([0-9a-fA-F]{3,4}|[0-9a-fA-F]{6}|[0-9a-fA-F]{8})$'),
  isHexadecimal: matching('^(0[xXhH])?[0-9a-fA-F]+$'),
  isSurrogatePair: text,
  isIp: ({ constraints: [version] }) =>
    version === undefined ? text : { ...text, format: `ipv${version as number | string}` },
  contains: ({ constraints: [part] }) => matching(escapePattern(part as string)),
  notContains: ({ constraints: [part] }) => ({ ...text, not: { pattern: escapePattern(part as string) } }),
  // A pattern of JSON Schema has no flags.
  matches: ({ constraints: [pattern, flags] }) => {
    const expression = new RegExp(pattern as RegExp | string, flags as string | undefined);
    return /[ims]/.test(expression.flags) ? text : matching(expression.source);
  },
};

/** The class that TypeScript has recorded for a property. */
export function getDeclaredType({ target, propertyName }: ValidatorMetadata): unknown {
  return Reflect.getMetadata('design:type', target.prototype as object, propertyName);
}

const primitiveTypes = new Map<unknown, string>([
  [String, 'string'],
  [Number, 'number'],
  [Boolean, 'boolean'],
]);

function typeOf(type: string | undefined): Keywords {
  return type === undefined ? {} : { type };
}

function oneOfValues(values: readonly unknown[]): Keywords {
  const type = [...primitiveTypes.values()].find((name) => values.every((value) => typeof value === name));
  return { ...typeOf(type), enum: [...new Set(values)].filter((value) => value !== undefined) };
}

function matching(pattern: string): Keywords {
  return { ...text, pattern };
}

function escapePattern(part: string): string {
  return part.replaceAll(/[$()*+./?[\\\]^{|}]/g, String.raw`\$&`);
}
