import type { RetryRecord, WaitingStream } from '../driver/waiting-stream.js';
import type { EntityVersion, ParkedGap } from '../store/event-store.js';
import { isDoneWithin } from '../util/clock.js';

/**
 * Leaves out the gaps whose expected version waits for its retry, and so is not missing. A gap stays if its record is
 * overdue, or cannot be read in time. Never rejects.
 */
export async function omitRetriedGaps<Gap extends Pick<ParkedGap, 'consumer' | 'stream' | 'key' | 'expected'>>(
  gaps: readonly Gap[],
  getStream: (service: string) => Promise<WaitingStream | undefined> | WaitingStream | undefined,
  nowMs: number,
): Promise<Gap[]> {
  const missing = new Map(gaps.map((gap) => [toVersionName({ ...gap, version: gap.expected }), gap]));
  const matches = ({ version = '', retryAt }: RetryRecord): boolean =>
    missing.has(version) && nowMs - retryAt < maxOverdueMs;
  let isOver = false;
  const read = async (service: string): Promise<void> => {
    for await (const { record } of (await getStream(service))?.list(0, matches) ?? []) {
      if (record?.version !== undefined) missing.delete(record.version);
      if (isOver || missing.size === 0) return;
    }
  };
  const services = [...new Set(gaps.map(({ consumer }) => consumer))];
  if (services.length > 0) await isDoneWithin(maxReadMs, Promise.allSettled(services.map(read)));
  isOver = true;
  return [...missing.values()];
}

/** Identifies a version in a retry record; a stored format. */
export function toVersionName({ consumer, stream, key, version }: EntityVersion): string {
  return JSON.stringify([consumer, stream, key, version]);
}

/** A retry record is ignored once it is this overdue, since a crash after dead-lettering can leave a stale record. */
const maxOverdueMs = 60_000;

/** Enough for a few thousand records. */
const maxReadMs = 5_000;
