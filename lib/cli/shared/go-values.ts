import { parseText } from '../../core/options/parse-settings.js';

const unitBytes: Readonly<Record<string, number>> = { '': 1, K: 1_024, M: 1_024 ** 2, G: 1_024 ** 3, T: 1_024 ** 4 };

/** Parses a size such as `1024`, `64KB` or `64 MiB` into bytes; `undefined` if invalid. */
export function parseSize(text: string): number | undefined {
  const [, amount, unit = ''] = /^(\d+)\s*([KMGT]?)(?:i?B)?$/i.exec(parseText(text)) ?? [];
  return amount === undefined ? undefined : Number(amount) * (unitBytes[unit.toUpperCase()] ?? 1);
}

/** A whole number, 0 or more; `undefined` for anything else. */
export function parseCount(text: string): number | undefined {
  const typed = parseText(text);
  const count = Number(typed);
  return /^\d+$/.test(typed) && Number.isSafeInteger(count) ? count : undefined;
}
