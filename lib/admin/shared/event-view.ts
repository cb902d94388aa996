import { isUtf8 } from 'node:buffer';
import { StringDecoder } from 'node:string_decoder';
import { parseDeadLetterPart } from '../../core/dead-letters/dead-letter-parts.js';
import {
  decodePayload,
  encodeDeadLetter,
  encodeDoneMarker,
  encodePayload,
  newerDeadLetterVersion,
  parseDeadLetter,
  parseDoneMarker,
} from '../../core/dead-letters/dead-letter.js';
import type { DeadLetter } from '../../core/dead-letters/dead-letter.js';
import { decodeHeaders } from '../../core/payload/headers.js';
import type { PayloadView } from '../api/common.js';
import type { StanAdminRedaction } from '../api/options.js';
import { EventMask } from './event-mask.js';
import { replaceStrings } from './exact-json.js';
import { readPayload } from './payload.js';
import { Redaction } from './redaction.js';
import { formatTraceUrl } from './trace-url.js';

type Headers = Readonly<Record<string, string>>;

/**
 * Applies `redact`, `limits.payloadBytes` and `traceUrl`. Everything that is searched or returned passes through it. A
 * value that `redact` hides in an event is also hidden in that event's other fields, its errors and its keys.
 */
export class EventView {
  private readonly redact: Redaction | undefined;

  constructor(
    hooks: StanAdminRedaction | undefined,
    private readonly maxBytes: number,
    private readonly traceTemplate?: string,
  ) {
    this.redact = hooks === undefined ? undefined : new Redaction(hooks);
  }

  get hidesPayloads(): boolean {
    return this.redact?.hidesPayloads === true;
  }

  get isRedacting(): boolean {
    return this.redact !== undefined;
  }

  /** Whether the masking of keys and errors depends on the payload of their event. */
  get needsPayloads(): boolean {
    return this.isRedacting && !this.hidesPayloads;
  }

  /** @param data - the stored payload, if it is available */
  mask(data?: Buffer, headers: Headers | string = {}): EventMask {
    const { redact } = this;
    return new EventMask(redact, data === undefined ? undefined : redact?.payload(data, toRecord(headers))?.values);
  }

  maskDeadLetter(deadLetter: DeadLetter | undefined): EventMask {
    if (this.redact === undefined || deadLetter === undefined) return this.mask();
    return this.mask(decodePayload(deadLetter.payload), deadLetter.headers);
  }

  headers(stored: Headers | string, mask = this.mask()): Headers {
    if (this.redact === undefined) return toRecord(stored);
    return Object.fromEntries(
      Object.entries(this.redact.headers(toRecord(stored))).map(([name, value]) => [
        name,
        name === 'key' ? mask.key(value) : mask.text(value),
      ]),
    );
  }

  /** The field `traceUrl` of an event, if it has a trace. */
  traceLink(stored: Headers | string): { readonly traceUrl?: string } {
    const { traceTemplate: template } = this;
    const traceUrl = template === undefined ? undefined : formatTraceUrl(template, this.headers(stored)['traceparent']);
    return traceUrl === undefined ? {} : { traceUrl };
  }

  /** The whole payload after redaction; `undefined` if it is hidden. */
  data(stored: Buffer): Buffer | undefined {
    if (this.redact === undefined) return stored;
    const data = this.hidesPayloads ? undefined : this.redactEnclosed(stored);
    const result = data === undefined ? undefined : this.redact.payload(data);
    if (data === undefined || result === undefined || result.shown.equals(data)) return result?.shown;
    const { shown, values } = result;
    const payload = readPayload(shown);
    if (payload.kind === 'binary') return shown;
    const replace = (text: string): string => values.replace(text);
    return Buffer.from(payload.kind === 'json' ? replaceStrings(payload.text, replace) : replace(payload.text));
  }

  payload(stored: Buffer): PayloadView {
    const data = this.data(stored);
    const bytes = stored.length;
    if (data === undefined) return { text: '', encoding: 'hidden', bytes, truncated: false };
    const truncated = data.length > this.maxBytes;
    const shown = truncated ? data.subarray(0, this.maxBytes) : data;
    // The decoder holds back a character that the cut has split.
    return isUtf8(data)
      ? { text: new StringDecoder('utf8').write(shown), encoding: 'utf8', bytes, truncated }
      : { text: shown.toString('base64'), encoding: 'base64', bytes, truncated };
  }

  /** A dead letter or a done marker holds its event as a string, in which the hook would find no fields. */
  private redactEnclosed(stored: Buffer): Buffer | undefined {
    const deadLetter = parseDeadLetter(stored);
    if (deadLetter !== undefined) {
      const inner = this.data(decodePayload(deadLetter.payload));
      if (inner === undefined) return undefined;
      const mask = this.maskDeadLetter(deadLetter);
      const { name, message, stack } = deadLetter.error;
      const error = { name, message: mask.error(message), ...(stack !== undefined && { stack: mask.error(stack) }) };
      const headers = this.headers(deadLetter.headers ?? {}, mask);
      return encodeDeadLetter({ ...deadLetter, error, headers, payload: encodePayload(inner) });
    }
    const marker = stored.includes('"isEdited"') ? parseDoneMarker(stored) : undefined;
    if (marker?.payload !== undefined) {
      const inner = this.data(decodePayload(marker.payload));
      return inner === undefined ? undefined : encodeDoneMarker({ ...marker, payload: encodePayload(inner) });
    }
    const isOpaque = parseDeadLetterPart(stored) !== undefined || newerDeadLetterVersion(stored) !== undefined;
    return isOpaque ? undefined : stored;
  }
}

function toRecord(headers: Headers | string): Headers {
  return typeof headers === 'string' ? Object.fromEntries(decodeHeaders(headers)) : headers;
}
