import { isUtf8 } from 'node:buffer';
import { types } from 'node:util';

import { describeValue, errorText } from '../errors/describe.js';
import { SerializationFailedError } from '../errors/publish.js';
import type { StanDeserializer, StanSerializer } from '../options/server-and-client.js';
import { encodeText } from '../encoded-data.js';
import type { EncodedData } from '../encoded-data.js';
import { decodeHeaders, isHeaderName } from './headers.js';
import { findLosses, recordLosses, findUnserializablePath } from './json-limits.js';
import type { Loss } from './json-limits.js';
import { stringifyLong } from './long-strings.js';

/**
 * Data to bytes. Without a plugged-in serializer it is synchronous, and a caller that checks with {@link isPromise}
 * creates no promise per event.
 */
export interface Encoder {
  /**
   * The payload of an event. A plugged-in serializer also gets `metadata`, which a dispatch hook of Nest has put beside the
   * data; JSON holds the data alone.
   * Throws, or rejects with, a SerializationFailedError.
   */
  encode(subject: string, data: unknown, metadata?: unknown): EncodedData | Promise<EncodedData>;
}

/**
 * Bytes to data. Without a plugged-in deserializer it is synchronous, and a caller that checks with {@link isPromise}
 * creates no promise per event.
 */
export interface Decoder {
  /**
   * The data of an event, a {@link DecodedEvent} if it also has headers, or a promise of either. Throws or rejects with any
   * error; the caller, which knows the sequence, makes it the cause of an UndecodablePayloadError. Does not change the bytes.
   */
  decode(subject: string, bytes: Buffer): unknown;
}

/** Both directions. */
export interface Codec extends Encoder, Decoder {}

/** JSON of the data alone, both ways, always synchronous. */
export const jsonCodec: Codec = Object.freeze({
  encode: (_subject: string, data: unknown) => encodeJson(data),
  decode: (_subject: string, bytes: Buffer) => decodeJson(bytes),
});

/**
 * What a client encodes with: the user's serializer if there is one, else JSON. `warn` gets a line for each property that
 * JSON stores as `{}` although it is more than that, once per subject and property.
 */
export function createEncoder(serializer: StanSerializer | undefined, warn?: (text: string) => void): Encoder {
  const onLoss = warn === undefined ? undefined : oncePerProperty(warn);
  if (serializer !== undefined) return new CustomEncoder(serializer, onLoss);
  if (onLoss === undefined) return jsonCodec;
  return { encode: (subject, data) => encodeJson(data, onLoss, subject) };
}

/** Hears that JSON has made `{}` of a property. */
type OnLoss = (subject: string, property: string, reason: string) => void;

/** A client that invents property names must not fill the memory with them. */
const maxWarnedProperties = 200;

function oncePerProperty(warn: (text: string) => void): OnLoss {
  const warned = new Set<string>();
  return (subject, property, reason) => {
    const key = JSON.stringify([subject, property]);
    if (warned.has(key) || warned.size >= maxWarnedProperties) return;
    warned.add(key);
    warn(`${describeValue(property)} in events for "${subject}" is stored without its contents: ${reason}`);
  };
}

/** What a server decodes with: the user's deserializer if there is one, else JSON. */
export function createDecoder(deserializer: StanDeserializer | undefined): Decoder {
  return deserializer === undefined ? jsonCodec : new CustomDecoder(deserializer);
}

/** Tells a promise (any thenable) from a value. Data decoded from JSON never is one, since JSON has no functions. */
export function isPromise(value: unknown): value is Promise<unknown> {
  return typeof value === 'object' && value !== null && typeof (value as { then?: unknown }).then === 'function';
}

class CustomEncoder implements Encoder {
  constructor(
    private readonly serializer: StanSerializer,
    private readonly onLoss: OnLoss | undefined,
  ) {}

  encode(subject: string, data: unknown, metadata?: unknown): EncodedData | Promise<EncodedData> {
    const packet = metadata === undefined ? { pattern: subject, data } : { pattern: subject, data, metadata };
    let output: unknown;
    try {
      output = this.serializer.serialize(packet, { channel: subject });
    } catch (error) {
      throw serializerFailed(error);
    }
    return isPromise(output) ? this.awaitOutput(subject, output) : this.toBytes(subject, output);
  }

  private async awaitOutput(subject: string, output: PromiseLike<unknown>): Promise<EncodedData> {
    let settled: unknown;
    try {
      settled = await output;
    } catch (error) {
      throw serializerFailed(error);
    }
    return this.toBytes(subject, settled);
  }

  /** Bytes and text are the payload itself; a packet, as Nest's own serializers return it, holds the data to send. */
  private toBytes(subject: string, output: unknown): EncodedData {
    if (output instanceof Uint8Array) return output;
    if (typeof output === 'string') return encodeText(output);
    return encodeJson(isPacket(output) ? output.data : output, this.onLoss, subject);
  }
}

class CustomDecoder implements Decoder {
  constructor(private readonly deserializer: StanDeserializer) {}

  decode(subject: string, bytes: Buffer): unknown {
    const output = this.deserializer.deserialize(bytes, { channel: subject });
    return isPromise(output) ? Promise.resolve(output).then(unwrapPacket) : unwrapPacket(output);
  }
}

/** A packet is what Nest's own deserializers return; anything else is the data itself, bytes included. */
function unwrapPacket(output: unknown): unknown {
  if (!isPacket(output)) return output;
  const headers = headersInMetadata(output.metadata);
  return headers === undefined ? output.data : new DecodedEvent(output.data, headers);
}

function isPacket(
  value: unknown,
): value is { readonly pattern: unknown; readonly data: unknown; readonly metadata?: unknown } {
  return typeof value === 'object' && value !== null && 'pattern' in value && 'data' in value;
}

function serializerFailed(error: unknown): SerializationFailedError {
  if (isSerializationError(error)) return error;
  return new SerializationFailedError(`the serializer failed: ${errorText(error)}`, { cause: error });
}

/** A byte order mark, which some publishers put before their JSON. */
const bom = 0xfeff;
/** What a decoder puts in the place of bytes that are no UTF-8. */
const replacement = '\uFFFD';

/** From this length on the JSON may have a long string in it, and so may that of the next event. */
const longJson = 512;
let lastLength = 0;
/** From Node 24 on `JSON.stringify` copies long plain strings itself, faster than {@link stringifyLong}. */
const escapesSlowly = Number.parseInt(process.versions.v8, 10) < 13;

/** Returns nothing for what JSON cannot say, which TypeScript's own type leaves out. */
const toJson: (data: unknown) => string | undefined = JSON.stringify;

/**
 * The JSON of data: the whole payload of an event, so that a client in any language can read it.
 * @throws SerializationFailedError (STAN_SERIALIZATION_FAILED) for what JSON cannot say: `undefined`, a function, a
 * symbol, a BigInt, a circle, and for data that is a Map, a Set, an Error or a promise. One of these inside the data becomes
 * `{}`, as JSON does it, and `onLoss` hears of it.
 */
export function encodeJson(data: unknown, onLoss?: OnLoss, subject = ''): EncodedData {
  let text: string | undefined;
  let losses: readonly Loss[] = noLosses;
  try {
    text = (escapesSlowly && lastLength >= longJson ? stringifyLong(data) : undefined) ?? toJson(data);
    // Most events have no `{}`, so looking into every value of the others costs little.
    if (text?.includes('{}')) losses = findLosses(data);
  } catch (error) {
    throw toSerializationError(data, error);
  }
  if (text === undefined)
    throw new SerializationFailedError(`it is ${data === undefined ? 'undefined' : `a ${typeof data}`}`);
  lastLength = text.length;
  if (losses.length === 0) return encodeText(text);
  const bytes = Buffer.from(text);
  recordLosses(bytes, losses);
  for (const { name, reason } of losses) onLoss?.(subject, name, reason);
  return bytes;
}

const noLosses: readonly Loss[] = [];

function toSerializationError(data: unknown, error: unknown): SerializationFailedError {
  if (isSerializationError(error)) return error;
  const path = findUnserializablePath(data);
  const prefix = path === '' ? '' : `${describeValue(path)}: `;
  return new SerializationFailedError(prefix + firstLine(errorText(error)), { cause: error });
}

/** What a `toJSON` throws may be anything, a proxy that was revoked too. */
function isSerializationError(error: unknown): error is SerializationFailedError {
  return types.isNativeError(error) && error instanceof SerializationFailedError;
}

/** V8 draws the circle over several lines. */
function firstLine(message: string): string {
  return message.split('\n', 1)[0] ?? message;
}

/**
 * The data that JSON bytes say. No bytes at all are `undefined`: an event may be its subject alone. A byte order mark is
 * skipped. Bytes that are not UTF-8 are refused rather than read with replacement characters, which would hand on
 * corrupted data.
 * @throws TypeError for what is not UTF-8, SyntaxError for what is not JSON: the cause of an UndecodablePayloadError
 */
export function decodeJson(bytes: Uint8Array): unknown {
  if (bytes.length === 0) return undefined;
  if (!isUtf8(bytes)) throw new TypeError('the payload is not valid UTF-8');
  return parse(asBuffer(bytes).toString());
}

/** The same for a message whose driver has read the text already, which spares a buffer per event. */
export function decodeJsonMessage(message: { readonly data: Uint8Array; readonly text?: string | undefined }): unknown {
  const { text } = message;
  // A replacement character may also be what the publisher meant.
  if (text === undefined || text === '' || text.includes(replacement)) return decodeJson(message.data);
  return parse(text);
}

function parse(text: string): unknown {
  return JSON.parse(text.charCodeAt(0) === bom ? text.slice(1) : text);
}

/** The same bytes as a Buffer, without a copy. */
function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

/**
 * The data of an event and the headers that a deserializer returned with it. Only events with such headers pay for this
 * object.
 */
export class DecodedEvent {
  constructor(
    readonly data: unknown,
    readonly headers: ReadonlyMap<string, string>,
  ) {}
}

/**
 * The headers in a packet's `metadata: { id, key, headers }`, names in lower case; invalid ones are left out.
 * `undefined` if there are none.
 */
export function headersInMetadata(metadata: unknown): ReadonlyMap<string, string> | undefined {
  if (typeof metadata !== 'object' || metadata === null) return undefined;
  const { id, key, headers } = metadata as {
    readonly id?: unknown;
    readonly key?: unknown;
    readonly headers?: unknown;
  };
  const all = new Map<string, string>();
  for (const [name, value] of toEntries(headers)) {
    const lower = typeof name === 'string' ? name.toLowerCase() : name;
    if (isHeaderName(lower) && typeof value === 'string') all.set(lower, value);
  }
  setOwn(all, 'id', id);
  setOwn(all, 'key', key);
  return all.size === 0 ? undefined : all;
}

/** All headers of an event: those beside its payload, and over them what its deserializer has read in it. */
export function mergeHeaders(
  headerText: string,
  decoded: ReadonlyMap<string, string> | undefined,
): ReadonlyMap<string, string> {
  const beside = decodeHeaders(headerText);
  if (decoded === undefined) return beside;
  return beside.size === 0 ? decoded : new Map([...beside, ...decoded]);
}

function toEntries(headers: unknown): Iterable<readonly [unknown, unknown]> {
  if (headers instanceof Map) return headers;
  return typeof headers === 'object' && headers !== null ? Object.entries(headers) : [];
}

/** `id` and `key` are not ordinary headers: they are read only from the fields of those names. */
function setOwn(all: Map<string, string>, name: 'id' | 'key', value: unknown): void {
  if (typeof value === 'string' && value !== '') all.set(name, value);
  else all.delete(name);
}

/** What `ClientProxyTransport` of `@nestjs/outbox` 0.1 sends without a `toPacket`. */
interface OutboxEnvelope {
  readonly id: string;
  readonly topic: string;
  readonly key: string | null;
  readonly headers: object;
  /** Milliseconds since 1970. */
  readonly createdAt: number;
  readonly payload?: unknown;
}

/**
 * A deserializer for events that come from `@nestjs/outbox` in its envelope `{ id, topic, key, headers, createdAt, payload }`:
 * the handler gets the payload, and `StanContext` shows id, key and headers as if they had been sent beside it, for
 * `inbox: { id: 'header' }` too. JSON that is no such envelope is the data itself, so that a subject may have both.
 *
 * `new ServerStan({ …, deserializer: outboxEnvelope() })`
 * @publicApi
 */
export function outboxEnvelope(): StanDeserializer {
  return {
    deserialize(bytes, options) {
      const value = decodeJson(bytes);
      // A packet in any case: data that looks like one is still data.
      const pattern = options?.['channel'];
      if (!isEnvelope(value)) return { pattern, data: value };
      const { id, key, headers, payload } = value;
      return { pattern, data: payload, metadata: { id, key: key ?? undefined, headers } };
    },
  };
}

function isEnvelope(value: unknown): value is OutboxEnvelope {
  if (typeof value !== 'object' || value === null) return false;
  const { id, topic, key, headers, createdAt } = value as Partial<Record<keyof OutboxEnvelope, unknown>>;
  if (typeof id !== 'string' || typeof topic !== 'string' || typeof createdAt !== 'number') return false;
  return (key === null || typeof key === 'string') && typeof headers === 'object' && headers !== null;
}
