import { inspect } from 'node:util';
import { describeError, errorText, isError } from '../core/errors/describe.js';
import type { HarnessFact } from './harness-fact.js';

const dataLength = 120;

/** A line of the timeline: a fact, or a remark such as `clock advanced by 31s`. */
export interface TimelineEntry {
  readonly atMs: number;
  readonly virtualMs: number;
  readonly text: string;
}

export function describeFact(fact: HarnessFact): string {
  const event = `${fact.subject} #${fact.sequence}`;
  const to = fact.queueGroup === '' ? fact.clientId : `${fact.clientId} (queue ${fact.queueGroup})`;
  switch (fact.kind) {
    case 'emitted':
      return `${event} stored, emitted by ${fact.clientId}: ${describeData(fact.data)}${describeHeaders(fact.headers)}`;
    case 'delivered':
      return `${event} sent to ${to}`;
    case 'redelivered':
      return `${event} sent again (${fact.redeliveryCount}) to ${to}`;
    case 'handled':
      return `${event} handled`;
    case 'failed':
      return `${event} NOT handled: ${describeFailure(fact.error)}`;
    case 'acked':
      return `${event} acked by ${to}`;
  }
}

/** One line per entry: real time, virtual time if the clock was advanced, and what happened. */
export function renderTimeline(entries: readonly TimelineEntry[]): string {
  if (entries.length === 0) return '  nothing';
  const isAdvanced = entries.some(({ virtualMs }) => virtualMs > 0);
  return entries
    .map(({ atMs, virtualMs, text }) => {
      const clock = isAdvanced ? `${String(virtualMs / 1_000).padStart(8)} s` : '';
      return `  ${atMs.toFixed(0).padStart(6)} ms${clock}  ${text}`;
    })
    .join('\n');
}

function describeHeaders(headers: HarnessFact['headers']): string {
  return headers.size === 0 ? '' : ` with ${describeData(Object.fromEntries(headers))}`;
}

function describeData(data: unknown): string {
  const text = inspect(data, { breakLength: Infinity, depth: 4 });
  return text.length > dataLength ? `${text.slice(0, dataLength)}…` : text;
}

function describeFailure(error: unknown): string {
  if (!isError(error)) return errorText(error, dataLength);
  const { name, message } = describeError(error);
  return `${name}: ${message}`;
}
