import { encodeDoneMarker, replaySubject } from '../../core/dead-letters/dead-letter.js';
import { AdminError } from '../../core/errors/admin.js';
import { formatShellCommand } from '../../core/errors/shell-command.js';
import type { ChannelInfo } from '../../core/reports/channel-info.js';
import { formatCount } from '../../core/util/format.js';

/**
 * Without its marker, a replayed entry stays open and is replayed again. And in a stream that drops its oldest messages,
 * a marker would push out an open dead letter.
 * @throws AdminError if the stream of the queue has no room for `count` markers
 */
export function assertMarkersFit(channel: ChannelInfo, count: number, by: string): void {
  const { subject, stream, limits, events, bytes, lastSequence: sequence, isShared, rejectsWhenFull } = channel;
  // A stream of events that drops its oldest messages is normally full.
  if (stream === undefined || limits === undefined || (isShared === true && rejectsWhenFull !== true)) return;
  const sample = encodeDoneMarker({
    version: 1,
    kind: 'done',
    sequence,
    digest: '0123456789abcdef',
    action: 'replayed',
    to: replaySubject(subject),
    after: sequence,
    at: new Date().toISOString(),
    by,
  });
  const markerBytes = sample.length + Buffer.byteLength(subject) + recordOverheadBytes;
  const bySize = limits.maxBytes > 0 ? Math.floor((limits.maxBytes - bytes) / markerBytes) : Infinity;
  const byCount = limits.maxEvents > 0 ? limits.maxEvents - events : Infinity;
  const room = Math.max(0, Math.min(bySize, byCount));
  if (count <= room) return;
  const flags = [
    ...(count > bySize ? [`--max-bytes=${2 * (bytes + count * markerBytes)}`] : []),
    ...(count > byCount ? [`--max-msgs=${2 * (events + count)}`] : []),
  ];
  throw new AdminError(
    'STAN_REJECTED',
    `closing ${formatCount(count, 'dead letter')} takes a marker each, but the stream "${stream}" has room for ${room}: ` +
      `raise its limit with "${formatShellCommand('nats stream edit', [stream], flags)}"; nothing was changed`,
  );
}

/** The headers, the store's record around a message, and a longer subject in `to`. */
const recordOverheadBytes = 160;
