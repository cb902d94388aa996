import { once } from 'node:events';

import { printable, printableLines } from '../../core/errors/printable.js';
import type { CliIo } from './cli-io.js';
import { printLine } from './cli-io.js';
import { stringifyExactly } from '../../admin/shared/exact-json.js';

/** Used when a terminal reports a width of 0. */
const plainWidth = 80;
const gap = '  ';

/** One column of a table. */
export interface Column {
  readonly title: string;
  readonly isNumber?: boolean;
  /** Truncates cells that do not fit. Other columns wrap. */
  readonly isCut?: boolean;
}

/**
 * Prints a table that fits the terminal, or the width in `COLUMNS`. For a pipe or a file every row is one whole line.
 * Everything in the cells is escaped.
 */
export function printTable(io: CliIo, columns: readonly Column[], rows: readonly (readonly string[])[]): void {
  io.stdout.write(`${formatTable(columns, rows, getWidth(io))}\n`);
}

function getWidth({ env, stdout: { columns } }: CliIo): number {
  const wanted = Number(env['COLUMNS']);
  if (Number.isSafeInteger(wanted) && wanted > 0) return wanted;
  return columns === undefined ? Infinity : columns || plainWidth;
}

export function formatTable(columns: readonly Column[], rows: readonly (readonly string[])[], width: number): string {
  const cells = rows.map((row) => columns.map((_, index) => printable(row[index] ?? '')));
  const widths = fit(
    columns.map(({ title }, index) =>
      // Not Math.max(...cells): a call takes only about 100,000 arguments.
      cells.reduce((widest, row) => Math.max(widest, Math.min(row[index]?.length ?? 0, width)), title.length),
    ),
    columns.map(({ title }) => title.length),
    width - gap.length * (columns.length - 1),
  );
  const titles = columns.map(({ title }) => title);
  return [titles, ...cells].flatMap((row) => formatRow(row, columns, widths)).join('\n');
}

/** Shrinks the widest column one character at a time until the table fits, but never below the width of its title. */
function fit(natural: readonly number[], minWidths: readonly number[], width: number): number[] {
  const widths = [...natural];
  for (let excess = widths.reduce((sum, one) => sum + one, 0) - width; excess > 0; excess -= 1) {
    const room = widths.map((one, index) => (one > Math.max(minWidths[index] ?? 0, 4) ? one : 0));
    const widest = room.indexOf(Math.max(...room));
    if (room[widest] === 0) break;
    widths[widest] = (widths[widest] ?? 0) - 1;
  }
  return widths;
}

function formatRow(row: readonly string[], columns: readonly Column[], widths: readonly number[]): string[] {
  const pieces = row.map((cell, index) => cellLines(cell, columns[index]?.isCut === true, widths[index] ?? 0));
  const count = Math.max(...pieces.map(({ length }) => length));
  return Array.from({ length: count }, (_, line) =>
    pieces
      .map((piece, index) => {
        const text = piece[line] ?? '';
        // Do not pad the last column: one long cell would inflate every line before it is trimmed.
        const width = index === row.length - 1 && columns[index]?.isNumber !== true ? 0 : (widths[index] ?? 0);
        return columns[index]?.isNumber === true ? text.padStart(width) : text.padEnd(width);
      })
      .join(gap)
      .trimEnd(),
  );
}

/** Wraps a cell at a space if possible, otherwise after a separator within a name. */
function cellLines(cell: string, isCut: boolean, width: number): string[] {
  if (cell.length <= width) return [cell];
  if (isCut) return [`${cell.slice(0, width - 1)}…`];
  const fullLine = `.{1,${width}}`;
  const lines =
    cell.match(new RegExp(`${fullLine}(?:(?<= )|(?= )|$)|${fullLine}(?<=[.:/_-])|${fullLine}`, 'gsu')) ?? [];
  return lines.map((line) => line.trim());
}

/**
 * Prints a result as JSON. Control characters that JSON leaves unescaped become `\u` escapes, which parse to the same
 * strings.
 */
export function printJson(io: CliIo, value: unknown): void {
  printLine(io.stdout, stringifyExactly(value, 2));
}

/** Streams a JSON array that may not fit in memory. */
export async function printJsonList(io: CliIo, values: AsyncIterable<unknown>): Promise<void> {
  let isEmpty = true;
  for await (const value of values) {
    io.stdout.write(isEmpty ? '[\n' : ',\n');
    isEmpty = false;
    const isTaken = io.stdout.write(printableLines(stringifyExactly(value, 2).replace(/(?<=^|\n)/g, '  ')));
    // Respect backpressure, or the output piles up in memory.
    if (!isTaken) await once(io.stdout, 'drain');
  }
  io.stdout.write(isEmpty ? '[]\n' : '\n]\n');
}

/** Prints one line of newline-delimited JSON. */
export function printJsonLine(io: CliIo, value: unknown): void {
  printLine(io.stdout, stringifyExactly(value));
}
