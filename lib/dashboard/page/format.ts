import type { DeadLetterCause } from '../../admin/api/dead-letters.js';
import { formatAge, formatNumber, shortenMessage } from '../../core/util/format.js';

export {
  formatAge,
  formatBytes,
  formatCopy,
  formatCount,
  formatDeliveries,
  formatDue,
  formatDuration,
  formatGroup,
  formatNumber,
  formatOutcome,
  skipReasons,
} from '../../core/util/format.js';

export const formatList = (items: readonly string[]): string => new Intl.ListFormat('en-GB').format(items);

/** Small rates keep their digits, so that slow work does not read as none. */
export function formatRate(perSecond: number): string {
  if (perSecond > 0 && perSecond < 0.01) return '<0.01';
  return formatNumber(Number(perSecond.toFixed(perSecond < 1 ? 2 : perSecond < 10 ? 1 : 0)));
}

export const getAgeMs = (time: string): number => Date.now() - Date.parse(time);

export const formatAgo = (time: string): string => `${formatAge(getAgeMs(time))} ago`;

/** In the browser's time zone, with the date unless it is today. */
export function formatTime(time: string | number, precision: 'seconds' | 'minutes' = 'seconds'): string {
  const date = new Date(time);
  if (Number.isNaN(date.getTime())) return '–';
  const clock = date.toTimeString().slice(0, precision === 'seconds' ? 8 : 5);
  if (date.toDateString() === new Date().toDateString()) return clock;
  return `${date.toLocaleDateString('en-GB', { dateStyle: 'medium' })} ${clock}`;
}

export const timeZone = new Date().toLocaleTimeString('en-US', { timeZoneName: 'short' }).split(/\s/).at(-1) ?? '';

export const formatError = ({ name, message, cause }: DeadLetterCause): string =>
  `${name}: ${shortenMessage(message, 1_000)}${cause === undefined ? '' : ` (caused by ${cause})`}`;

/** Leaves a text that starts with a URL or a command as it is. */
export const capitalize = (text: string): string =>
  text.replace(/^[a-z](?=[a-z]*( |,|$))/, (initial) => initial.toUpperCase());
