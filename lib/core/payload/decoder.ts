import { withoutQuotedJson } from '../errors/syntax-error.js';
import type { LongIntegers, ResolvedServerOptions, StanDeserializer } from '../options/server-and-client.js';
import { isPromise } from '../util/is-promise.js';
import { decodeUtf8 } from '../util/utf8.js';
import { oncePerTopic } from '../util/warning-filter.js';
import type { WarnOnce } from '../util/warning-filter.js';
import { decodeHeaders, isHeaderName } from './headers.js';
import { parseJson } from './long-integers.js';
import { hasPatternAndData, isPacket } from './packet.js';

/**
 * Decodes bytes to data. Synchronous without a custom deserializer, so a caller that checks {@link isPromise} allocates
 * no promise per event.
 */
export interface Decoder {
  /**
   * Returns the data, a {@link DecodedEvent} if it also has headers, or a promise of either. May throw or reject with
   * any error, which the caller wraps in an UndecodablePayloadError. Does not modify the bytes.
   */
  decode(subject: string, bytes: Buffer, headerText?: string): unknown;
}

/** The default decoder: the JSON of the data without an envelope. Always synchronous. */
export class JsonDecoder implements Decoder {
  constructor(readonly longIntegers: LongIntegers | undefined) {}

  decode(_subject: string, data: Buffer): unknown {
    return decodeJsonMessage({ data }, this.longIntegers);
  }
}

/** Creates the server's decoder: the custom deserializer, or JSON. */
export function createDecoder(
  { deserializer, longIntegers }: Partial<Pick<ResolvedServerOptions, 'deserializer' | 'longIntegers'>>,
  warn?: (text: string) => void,
): Decoder {
  if (deserializer === undefined) return new JsonDecoder(longIntegers);
  return new CustomDecoder(deserializer, longIntegers, warn === undefined ? undefined : oncePerTopic(warn));
}

class CustomDecoder implements Decoder {
  constructor(
    private readonly deserializer: StanDeserializer,
    private readonly longIntegers: LongIntegers | undefined,
    private readonly warnOnce: WarnOnce | undefined,
  ) {}

  decode(subject: string, bytes: Buffer, headerText = ''): unknown {
    const headers = decodeHeaders(headerText);
    const options: Record<string, unknown> = headers.size === 0 ? { channel: subject } : { channel: subject, headers };
    if (this.longIntegers !== undefined) options['longIntegers'] = this.longIntegers;
    let output: unknown;
    try {
      output = this.deserializer.deserialize(bytes, options);
    } catch (error) {
      throw withoutQuotedJson(error);
    }
    if (!isPromise(output)) return this.unwrap(subject, output);
    return Promise.resolve(output).then(
      (settled) => this.unwrap(subject, settled),
      (error: unknown) => {
        throw withoutQuotedJson(error);
      },
    );
  }

  /** Nest's deserializers return a packet; any other value, bytes included, is the data itself. */
  private unwrap(subject: string, output: unknown): unknown {
    if (!hasPatternAndData(output)) return output;
    if (!isPacket(subject, output)) {
      const text =
        `the deserializer returned "pattern" and "data" among other fields for "${subject}", so the handler gets ` +
        'the whole object; to say what the data is, return { pattern: options.channel, data }';
      this.warnOnce?.(subject, 'packet', text);
      return output;
    }
    const headers = headersInMetadata(output.metadata);
    return headers === undefined ? output.data : new DecodedEvent(output.data, headers);
  }
}

/** The character that a decoder substitutes for invalid UTF-8. */
const replacement = '\uFFFD';

/**
 * Parses a JSON payload. An empty payload is `undefined`, and a byte order mark is skipped. Invalid UTF-8 is rejected,
 * because replacement characters would silently corrupt the data.
 * @throws TypeError for invalid UTF-8, SyntaxError for invalid JSON: the cause of an UndecodablePayloadError
 */
export function decodeJson(bytes: Uint8Array): unknown {
  return bytes.length === 0 ? undefined : parseJson(decodeUtf8(bytes), 'number');
}

/**
 * {@link decodeJson} for the app's payloads, whose integers must be exact. If the driver has already decoded the text,
 * that saves a buffer per event.
 * @throws LongIntegerError, or as `decodeJson()` does
 */
export function decodeJsonMessage(
  message: { readonly data: Uint8Array; readonly text?: string | undefined },
  longIntegers: LongIntegers | undefined,
): unknown {
  const { text } = message;
  // The driver's decoder is lenient and keeps a byte order mark, so doubtful text is decoded again from the bytes.
  if (text !== undefined && text !== '' && !text.startsWith('\uFEFF') && !text.includes(replacement))
    return parseJson(text, longIntegers);
  return message.data.length === 0 ? undefined : parseJson(decodeUtf8(message.data), longIntegers);
}

/** Decoded data with the headers that the deserializer returned. Allocated only for events that have such headers. */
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

/** All headers of an event. Those from the deserializer override the transport's. */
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
      const value = decodeJsonMessage({ data: bytes }, options?.['longIntegers'] as LongIntegers | undefined);
      // Always return a packet, so that data shaped like one is not unwrapped.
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
