import { parseDeadLetter, replaySubject } from '../../core/dead-letters/dead-letter.js';
import { parseDeadLetterReference } from '../../core/dead-letters/dead-letter-parts.js';
import { isAcked, ownSubscriptions } from '../../core/reports/channel-info.js';
import type { ChannelInfo } from '../../core/reports/channel-info.js';
import { scanMessages } from '../shared/channel-reader.js';
import type { StoredMessage } from '../shared/channel-reader.js';
import type { AdminContext } from '../shared/context.js';
import { ignoreUnavailable } from '../shared/session.js';
import type { IndexEntry } from './entry-table.js';

/**
 * The entries whose replay to their handler is not known to be acked. A replay can wait for long, as in a paused
 * subject, while later ones succeed. The broker only counts the unacked ones, so the instances are asked.
 * A replay is acked after its new dead letter is stored, so read the queue after this call to find those that failed.
 */
export async function findPendingReplays(
  context: AdminContext,
  queue: string,
  entries: readonly IndexEntry[],
): Promise<PendingReplays> {
  const channel = await (await context.session.channels()).channel(replaySubject(queue), ignoreUnavailable);
  const listInboxes = (group = '') => (channel === undefined ? [] : ownSubscriptions(channel, group));
  const countUnacked = (group: string | undefined): number => {
    const inboxes = listInboxes(group);
    return inboxes.length === 0 ? Infinity : inboxes.reduce((sum, { total }) => sum + total, 0);
  };
  const open = entries.filter(({ service }) => countUnacked(service) > 0);
  const toResult = (pending: readonly IndexEntry[]): PendingReplays => ({
    sequences: new Set(pending.map(({ sequence }) => sequence)),
    countUnacked,
  });
  const traced = open.filter(({ service }) => listInboxes(service).length > 0);
  if (channel === undefined || traced.length === 0 || traced.length > maxTracedReplays) return toResult(open);

  const messages = await findMessages(context, channel, traced);
  const unacked = [...messages].filter(
    ([{ service }, { sequence }]) => !listInboxes(service).every((inbox) => isAcked(inbox, sequence)),
  );
  const sent = unacked.flatMap(([{ service }, message]) =>
    listInboxes(service).some(({ lastSent }) => message.sequence <= lastSent) ? [message] : [],
  );
  const filter = {
    subject: channel.subject,
    sequences: sent.map(({ sequence }) => sequence),
    timestampsNs: sent.map(({ timestampNs }) => timestampNs),
  };
  const { instances = [] } = sent.length === 0 ? {} : await context.instances.query(filter);
  const reports = instances.flatMap(({ ackedReplays = [] }) => ackedReplays);
  const pending = unacked.flatMap(([entry, { sequence }]) =>
    reports.some(({ service, sequences }) => service === entry.service && sequences.includes(sequence)) ? [] : [entry],
  );
  return toResult([...pending, ...open.filter((entry) => !messages.has(entry))]);
}

interface PendingReplays {
  /** Of the dead letters. */
  readonly sequences: ReadonlySet<number>;
  /** How many replays of a group can be pending at most. */
  readonly countUnacked: (group: string | undefined) => number;
}

/** Keeps the query below the server's maximum payload. */
const maxTracedReplays = 1_000;
const maxReadMessages = 10_000;
/** The time in a done marker is that of the command's clock. */
const clockSkewMs = 10_000;

type Position = Pick<StoredMessage, 'sequence' | 'timestampNs'>;

/** The last message on the replay subject for each entry, if the server still has one. */
async function findMessages(
  { session }: AdminContext,
  { subject, events, lastSequence }: ChannelInfo,
  entries: readonly IndexEntry[],
): Promise<Map<IndexEntry, Position>> {
  const found = new Map<IndexEntry, Position>();
  const startMs = Math.min(...entries.map(({ done }) => Date.parse(done?.at ?? ''))) - clockSkewMs;
  if (events === 0 || Number.isNaN(startMs)) return found;
  let count = 0;
  await scanMessages((await session.connect()).driver, subject, {
    startAt: { time: new Date(startMs) },
    onMessage: ({ data, sequence, timestampNs }) => {
      const replay = parseDeadLetter(data) ?? parseDeadLetterReference(data);
      for (const entry of entries) {
        if (replay === undefined || replay.service !== entry.service || replay.subject !== entry.subject) continue;
        const isOwn = replay.version === 1 ? replay.sequence === entry.eventSequence : replay.to === entry.sequence;
        if (isOwn) found.set(entry, { sequence, timestampNs });
      }
    },
    isLast: ({ sequence }) => sequence >= lastSequence || (count += 1) >= maxReadMessages,
  });
  return found;
}
