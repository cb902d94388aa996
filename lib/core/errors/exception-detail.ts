import { describeInvalidFields } from './invalid-fields.js';

/** Longer details would hide the rest of a log line. */
const maxDetailLength = 2_000;

/** The fields of every HttpException response; only `message` adds information. */
const httpFields: readonly string[] = ['message', 'statusCode', 'error'];

/** Nest's HttpException and RpcException, typed structurally because core does not import Nest. */
interface DetailedException {
  readonly message?: unknown;
  readonly getResponse?: unknown;
  readonly getError?: unknown;
}

type ToJson = (value: unknown) => string | undefined;

/**
 * The details of a Nest exception, whose message may be just "Bad Request Exception". `undefined` if the message is
 * already complete. Never throws.
 */
export function errorDetail(error: unknown, toJson: ToJson): string | undefined {
  try {
    const { message, getResponse, getError } = error as DetailedException;
    const given: unknown = callOn(error, getResponse) ?? callOn(error, getError);
    if (typeof given !== 'object' || given === null) return undefined;
    const text = detailText(given, toJson);
    return text === message ? undefined : text?.slice(0, maxDetailLength);
  } catch {
    return undefined;
  }
}

/** Whether an RpcException wraps the validation errors that ValidationPipe passes to `exceptionFactory`. */
export function isValidationFailure(error: unknown): boolean {
  try {
    const given = callOn(error, (error as DetailedException).getError);
    return Array.isArray(given) && given.length > 0 && given.every(isFieldError);
  } catch {
    return false;
  }
}

function callOn(owner: unknown, method: unknown): unknown {
  return typeof method === 'function' ? (Reflect.apply(method, owner, []) as unknown) : undefined;
}

function detailText(given: object, toJson: ToJson): string | undefined {
  if (Array.isArray(given)) return given.every(isFieldError) ? given.flatMap(fieldTexts).join('; ') : toJson(given);
  const { message, errors } = given as { message?: unknown; errors?: unknown };
  if (typeof message === 'string') {
    const fields = describeInvalidFields(errors);
    return message.includes(fields) ? message : `${message}: ${fields}`;
  }
  if (!Object.keys(given).every((name) => httpFields.includes(name))) return toJson(given);
  if (Array.isArray(message) && message.every((line) => typeof line === 'string')) return message.join('; ');
  return toJson(given);
}

/** class-validator's ValidationError, by shape. */
interface FieldError {
  readonly property: string;
  readonly constraints?: Readonly<Record<string, string>>;
  readonly children?: readonly FieldError[];
}

function isFieldError(value: unknown): value is FieldError {
  if (typeof value !== 'object' || value === null) return false;
  const { property, constraints, children } = value as Partial<Record<keyof FieldError, unknown>>;
  return typeof property === 'string' && (typeof constraints === 'object' || Array.isArray(children));
}

function fieldTexts({ constraints = {}, children = [] }: FieldError): string[] {
  return [...Object.values(constraints), ...children.flatMap(fieldTexts)];
}
