import type { DeadLetterGroup } from '../api/dead-letters.js';
import { toIsoTime } from '../shared/format.js';
import type { GroupLabel } from './dead-letter-entry.js';
import type { IndexEntry } from './dead-letter-index.js';

const maxGroups = 200;

export const otherGroup = 'other';

/** The open entries by group, largest first. Groups beyond the limit are merged into one at the end. */
export function groupEntries(entries: readonly IndexEntry[]): Map<string, IndexEntry[]> {
  const open = entries.filter(({ done }) => done === undefined);
  const all = Map.groupBy(open, ({ group }) => group);
  const sorted = [...all].sort(([, one], [, other]) => other.length - one.length);
  const groups = new Map(sorted.slice(0, maxGroups));
  const rest = sorted.slice(maxGroups).flatMap(([, members]) => members);
  if (rest.length > 0)
    groups.set(
      otherGroup,
      rest.sort((one, other) => one.sequence - other.sequence),
    );
  return groups;
}

/** Dead letters after `upTo` can push a group into `other`. The user saw that group on its own, so it is left out. */
export function filterByGroup(entries: readonly IndexEntry[], group: string, upTo?: number): IndexEntry[] {
  if (group !== otherGroup) return entries.filter((entry) => entry.group === group);
  const members = groupEntries(entries).get(otherGroup) ?? [];
  if (upTo === undefined) return members;
  const listed = groupEntries(entries.filter(({ sequence }) => sequence <= upTo));
  return members.filter((entry) => !listed.has(entry.group));
}

const otherLabel: GroupLabel = { subject: '', handler: '', error: { name: 'Other', message: 'all smaller groups' } };

export function toGroup(
  id: string,
  members: readonly IndexEntry[],
  label: GroupLabel | undefined,
  nowMs: number,
): Omit<DeadLetterGroup, 'queue'> {
  const perMinute = Array.from({ length: 60 }, () => 0);
  for (const { storedAtMs } of members) {
    const minute = 59 - Math.floor(Math.max(0, nowMs - storedAtMs) / 60_000);
    if (minute >= 0) perMinute[minute] = (perMinute[minute] ?? 0) + 1;
  }
  return {
    id,
    ...(label ?? otherLabel),
    open: members.length,
    firstAt: toIsoTime(members[0]?.storedAtMs ?? 0),
    lastAt: toIsoTime(members.at(-1)?.storedAtMs ?? 0),
    lastSequence: members.at(-1)?.sequence ?? 0,
    perMinute,
  };
}
