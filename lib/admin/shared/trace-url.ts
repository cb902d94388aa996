import { parseTraceparent } from '../../core/payload/headers.js';
import type { Rule } from './arguments.js';

/** A browser encodes the braces in a URL that is copied from its address bar. */
const placeholder = /\{traceId\}|%7BtraceId%7D/gi;

/** `undefined` unless the header is a W3C trace context. Only its hex digits reach the URL. */
export function formatTraceUrl(template: string, traceparent: string | undefined): string | undefined {
  const traceId = parseTraceparent(traceparent);
  return traceId === undefined ? undefined : template.replace(placeholder, traceId);
}

export const traceUrlRule: Rule = {
  expected: 'an http:// or https:// URL with {traceId}, such as "https://jaeger.example.com/trace/{traceId}"',
  accepts: (value) =>
    typeof value === 'string' && /^https?:\/\//i.test(value) && URL.canParse(value) && value.search(placeholder) >= 0,
};
