// The dashboard's page bundles this file, so it must not import anything.

/**
 * `1000000` -> `1,000,000`. Avoids `toLocaleString`, whose first call loads ICU data and would delay the embedded
 * server's first client by 13 ms.
 */
export function formatNumber(value: number): string {
  return String(value).replace(/\d+/, (digits) => digits.replace(/\B(?=(?:\d{3})+$)/g, ','));
}

/** `1 event`, `2,000 events` */
export function formatCount(count: number, noun: string, pluralNoun = `${noun}s`): string {
  return `${formatNumber(count)} ${count === 1 ? noun : pluralNoun}`;
}

const durationUnits = [
  ['d', 86_400_000],
  ['h', 3_600_000],
  ['m', 60_000],
  ['s', 1_000],
  ['ms', 1],
] as const;

/** Formats a duration in its largest unit and the next one: `3d 4h`, `1m 30s`, `400ms`. */
export function formatDuration(ms: number): string {
  const first = durationUnits.findIndex(([, unitMs]) => ms >= unitMs);
  if (first === -1) return '0s';
  const parts: string[] = [];
  let restMs = ms;
  for (const [unit, unitMs] of durationUnits.slice(first, first + 2)) {
    if (restMs >= unitMs) parts.push(`${Math.floor(restMs / unitMs)}${unit}`);
    restMs %= unitMs;
  }
  return parts.join(' ');
}

/** Formats a measured time in whole seconds. A negative one, from clock skew, is `0s`. */
export function formatAge(ms: number): string {
  return formatDuration(ms - (ms % 1_000));
}

/** `400 B`, `1.0 GB` */
export function formatBytes(bytes: number): string {
  const units = ['B', 'KB', 'MB', 'GB', 'TB'];
  let value = bytes;
  let unit = 0;
  while (value >= 1_000 && unit < units.length - 1) {
    value /= 1_000;
    unit += 1;
  }
  return `${unit === 0 ? String(value) : value.toFixed(1)} ${units[unit] ?? ''}`;
}

/** Fits an error message into `maxLength`. Of several paragraphs it keeps the last line, where Prisma gives the reason. */
export function shortenMessage(message: string, maxLength: number): string {
  const text = message.trim();
  if (!text.includes('\n\n')) return text.slice(0, maxLength);
  const start = text.slice(0, Math.min(text.indexOf('\n'), maxLength / 3));
  return `${start} … ${text.slice(text.lastIndexOf('\n')).trim()}`.slice(0, maxLength);
}

/** `in 5m`, or `5m overdue` */
export function formatDue(time: string, nowMs = Date.now()): string {
  const leftMs = Date.parse(time) - nowMs;
  return leftMs > 0 ? `in ${formatAge(leftMs)}` : `${formatAge(-leftMs)} overdue`;
}

/** Why a replay was acked without a run of its handler. */
export const skipReasons = {
  stale: 'its version was already applied or skipped',
  duplicate: 'its id is already in the inbox',
  parked: 'it was parked until an earlier version arrives',
};

/** What became of an event that was replayed to its subject. Nothing reports whether the copy's handler has run. */
export function formatCopy({ sequence, state }: { readonly sequence: number; readonly state: string }): string {
  const hasFailed = state === 'dead-lettered' || state === 'replayed';
  const outcome = state.startsWith('handled')
    ? 'was acked'
    : hasFailed
      ? 'failed too'
      : 'is not known to be handled yet';
  return `to the subject as #${sequence}, which ${outcome}`;
}

/** The count leaves out the deliveries that use no attempt, so it is 0 for an event that was only deferred. */
export function formatDeliveries(deliveries: number): string {
  return deliveries === 0 ? 'no attempt used so far' : `${formatCount(deliveries, 'delivery', 'deliveries')} so far`;
}

/** `18 handled, 2 failed again` */
export function formatOutcome(
  outcome: Readonly<Record<'handled' | 'failedAgain' | 'pending', number>> & {
    readonly skipped?: Partial<Readonly<Record<keyof typeof skipReasons, number>>> | undefined;
    readonly pendingGroups?: readonly string[] | undefined;
  },
): string {
  const skipped = Object.entries(skipReasons).map(
    ([reason, why]) =>
      [`acked without a run (${why})`, outcome.skipped?.[reason as keyof typeof skipReasons] ?? 0] as const,
  );
  const { handled, failedAgain, pending } = outcome;
  const text = [
    ['handled', handled] as const,
    ...skipped,
    ['failed again', failedAgain] as const,
    ['not handled yet', pending] as const,
  ]
    .flatMap(([label, count]) => (count > 0 ? `${formatNumber(count)} ${label}` : []))
    .join(', ');
  const groups = outcome.pendingGroups?.map((group) => `"${group}"`) ?? [];
  if (groups.length === 0) return text;
  return `${text} (waiting for ${groups.length === 1 ? 'group' : 'groups'} ${groups.join(', ')})`;
}

/** Names a subscription's group, after its service if that differs: `orders/receipts`. `--service` accepts this form. */
export function formatGroup({
  service: group,
  owner = group,
}: {
  readonly service: string;
  readonly owner?: string | undefined;
}): string {
  return owner === group ? group : `${owner}/${group}`;
}

/** `every 1 month (Europe/Berlin), from 2027-01-31 08:00, 12 times, missed: all` */
export function formatSchedule(
  schedule: Readonly<Record<'expression' | 'timeZone', string>> &
    Readonly<Partial<Record<'from' | 'until' | 'missed', string | undefined>>> & {
      readonly times?: number | undefined;
    },
  formatTime: (isoTime: string) => string,
): string {
  const { expression, timeZone, from, until, times, missed } = schedule;
  return [
    `${expression} (${timeZone})`,
    ...(from === undefined ? [] : [`from ${formatTime(from)}`]),
    ...(until === undefined ? [] : [`until ${formatTime(until)}`]),
    ...(times === undefined ? [] : [formatCount(times, 'time')]),
    ...(missed === undefined ? [] : [`missed: ${missed}`]),
  ].join(', ');
}
