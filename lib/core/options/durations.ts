import { parseKeyword } from './parse-settings.js';

const unitMs: Readonly<Record<string, number>> = {
  ns: 1e-6,
  us: 1e-3,
  µs: 1e-3,
  ms: 1,
  s: 1_000,
  m: 60_000,
  h: 3_600_000,
};
const durationPart = /(\d+(?:\.\d*)?|\.\d+)(ns|us|µs|ms|s|m|h)/g;

/** Milliseconds of a duration as Go writes it (`5s`, `1m30s`, `1.5h`, `0`), or `undefined` for anything else. */
export function parseGoDuration(text: string): number | undefined {
  if (text === '0') return 0;
  const parts = [...text.matchAll(durationPart)];
  if (parts.length === 0 || parts.map(([part]) => part).join('') !== text) return undefined;
  return parts.reduce((sum, [, amount, unit = '']) => sum + Number(amount) * (unitMs[unit] ?? NaN), 0);
}

/**
 * Parses a duration as people type it, such as `90s`, `1h30m`, `1 h 30 m` or `2d`, into milliseconds; `undefined` if
 * invalid. A bare number counts in `bareUnitMs`, and without that is invalid unless it is 0.
 */
export function parseDuration(text: string, bareUnitMs?: number): number | undefined {
  const typed = parseKeyword(text);
  if (bareUnitMs !== undefined && /^\d+$/.test(typed)) return Number(typed) * bareUnitMs;
  const [, days = '', rest = ''] = /^(?:(\d+(?:\.\d+)?)d)?(.*)$/.exec(typed.replaceAll(/\s+/g, '')) ?? [];
  const restMs = rest === '' && days !== '' ? 0 : parseGoDuration(rest);
  return restMs === undefined ? undefined : Number(days) * 86_400_000 + restMs;
}
