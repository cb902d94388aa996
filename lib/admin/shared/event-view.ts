import { isUtf8 } from 'node:buffer';
import { StringDecoder } from 'node:string_decoder';
import { parseDeadLetterPart } from '../../core/dead-letters/dead-letter-parts.js';
import {
  decodePayload,
  encodeDeadLetter,
  encodePayload,
  parseDeadLetter,
} from '../../core/dead-letters/dead-letter.js';
import { newerDeadLetterVersion } from '../../core/dead-letters/dead-letter.js';
import { decodeHeaders } from '../../core/payload/headers.js';
import type { PayloadView } from '../api/common.js';
import type { StanAdminRedaction } from '../api/options.js';
import { formatTraceUrl } from './trace-url.js';

/** What replaces an error text if payloads are hidden, since it may quote one. */
export const hiddenError = '[hidden]';

type Headers = Readonly<Record<string, string>>;

/** Applies `redact`, `limits.payloadBytes` and `traceUrl`. Everything that is searched or returned passes through it. */
export class EventView {
  constructor(
    private readonly redact: StanAdminRedaction | undefined,
    private readonly maxBytes: number,
    private readonly traceTemplate?: string,
  ) {}

  headers(stored: Headers | string): Headers {
    const headers = typeof stored === 'string' ? Object.fromEntries(decodeHeaders(stored)) : stored;
    return this.redact?.headers(headers) ?? headers;
  }

  /** The field `traceUrl` of an event, if it has a trace. */
  traceLink(stored: Headers | string): { readonly traceUrl?: string } {
    const { traceTemplate: template } = this;
    const traceUrl = template === undefined ? undefined : formatTraceUrl(template, this.headers(stored)['traceparent']);
    return traceUrl === undefined ? {} : { traceUrl };
  }

  get hidesErrors(): boolean {
    return this.redact?.hidesErrors === true;
  }

  /** An error text as a search or the label of a group may see it. */
  error(text: string): string {
    return this.hidesErrors ? hiddenError : (this.redact?.error?.(text) ?? text);
  }

  /** The whole payload after redaction; `undefined` if it is hidden. */
  data(stored: Buffer): Buffer | undefined {
    if (this.redact === undefined) return stored;
    // A dead letter holds its event as a string, in which the hook would find no fields.
    const deadLetter = parseDeadLetter(stored);
    if (deadLetter === undefined) {
      const isOpaque = parseDeadLetterPart(stored) !== undefined || newerDeadLetterVersion(stored) !== undefined;
      return isOpaque ? undefined : this.redact.payload(stored);
    }
    const inner = this.data(decodePayload(deadLetter.payload));
    if (inner === undefined) return undefined;
    const headers = this.headers(deadLetter.headers ?? {});
    return this.redact.payload(encodeDeadLetter({ ...deadLetter, headers, payload: encodePayload(inner) }));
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
}
