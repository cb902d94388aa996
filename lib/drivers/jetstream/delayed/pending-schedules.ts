import pLimit from 'p-limit';

import { PublishRefusedError } from '../../../core/errors/publish.js';
import { pauseFor } from '../../../core/util/clock.js';
import type { Clock } from '../../../core/util/clock.js';
import { configurationError, isForbidden, JetStreamApiError, unlessMissing } from '../connection/jetstream-api.js';
import type { JetStreamApi } from '../connection/jetstream-api.js';
import { getSchedule } from './schedule.js';
import type { Schedule } from './schedule.js';

/** What a publish needs to replace a schedule safely. */
export interface Replacement {
  /** Extra header lines. */
  readonly headers: string;
  /** Call it after the ack. False: the old schedule fell due in the meantime, and may have purged the new one. */
  readonly isInTime: () => boolean;
}

const pollMs = 20;
/** A cluster drops the API requests of all clients when its queue overflows. */
const maxConcurrentReads = 32;

/**
 * Replaces and cancels schedules. A schedule that fires purges its subject, including a replacement that was stored after the
 * server picked the old one up. So a schedule that is due by the server's clock is left alone.
 */
export class PendingSchedules {
  /** Without the permission to read schedules, they are replaced and cancelled unchecked. */
  private mayRead = true;
  private readonly limit = pLimit(maxConcurrentReads);

  constructor(
    private readonly api: JetStreamApi,
    private readonly clock: Clock,
    private readonly timeoutMs: number,
    private readonly onForbidden: (error: JetStreamApiError) => void,
  ) {}

  /** A new connection may have other permissions. */
  reset(): void {
    this.mayRead = true;
  }

  /** Waits until a due schedule on this subject has fired. Rejects with a `JetStreamApiError`. */
  async prepareReplacement(stream: string, subject: string): Promise<Replacement> {
    const { clock } = this;
    const deadline = clock.nowMs() + this.timeoutMs;
    for (;;) {
      const old = await this.limit(() => this.read(stream, subject));
      if (old === 'forbidden') return { headers: '', isInTime: () => true };
      if (old !== 'due') {
        const headers = `Nats-Expected-Last-Subject-Sequence: ${old?.sequence ?? 0}\r\n`;
        return { headers, isInTime: () => old === undefined || clock.nowMs() < old.dueAtMs };
      }
      if (clock.nowMs() > deadline)
        throw new JetStreamApiError('the delayed event that it replaces is due, but has not fired yet', 503);
      await pauseFor(clock, pollMs);
    }
  }

  /** Resolves with false if there is no schedule, or if it is due. Rejects with a `JetStreamApiError`. */
  async cancel(stream: string, subject: string): Promise<boolean> {
    let sequence: number | undefined;
    for (;;) {
      const old = await this.limit(() => this.read(stream, subject));
      if (old === 'forbidden') return this.purge(stream, { filter: subject });
      if (old === undefined || old === 'due') return false;
      if (old.sequence === sequence) throw new JetStreamApiError(`the stream "${stream}" did not purge it`, 503);
      sequence = old.sequence;
      // If nothing is purged, the schedule has just fired or been replaced.
      if (!(await this.purge(stream, { filter: subject, seq: sequence + 1 }))) continue;
      if (this.clock.nowMs() < old.dueAtMs) return true;
      throw configurationError('it fell due while it was being cancelled', 'expect it to be delivered');
    }
  }

  private async purge(stream: string, request: { filter: string; seq?: number }): Promise<boolean> {
    const purge = this.api.purgeStream(stream, request);
    return ((await unlessMissing(purge))?.purged ?? 0) > 0;
  }

  private async read(stream: string, subject: string): Promise<PendingSchedule | 'due' | 'forbidden' | undefined> {
    let schedule: Schedule | undefined;
    try {
      if (!this.mayRead) return 'forbidden';
      schedule = await getSchedule(this.api, stream, subject);
    } catch (error) {
      if (!isForbidden(error)) throw error;
      this.mayRead = false;
      const reason =
        'replacing or cancelling an event just as it falls due can lose the replacement or deliver it anyway';
      this.onForbidden(configurationError(reason, (error as Error).message));
      return 'forbidden';
    }
    if (schedule === undefined) return undefined;
    const requestedAtMs = this.clock.nowMs();
    const { ts: serverTime = '' } = await this.api.streamInfo(stream);
    // Parsing drops the fraction of a millisecond.
    const remainingMs = Date.parse(schedule.dueAt) - Date.parse(serverTime);
    return remainingMs > 0 ? { sequence: schedule.sequence, dueAtMs: requestedAtMs + remainingMs - 1 } : 'due';
  }
}

interface PendingSchedule {
  readonly sequence: number;
  /** On the local clock; too early rather than too late. */
  readonly dueAtMs: number;
}

/** For a replacement whose {@link Replacement.isInTime} is false. */
export function toLateReplacementError(subject: string): PublishRefusedError {
  const reason = 'the delayed event that it replaces fell due at the same moment, and may have purged it';
  return new PublishRefusedError(subject, reason, { mayBeStored: true, advice: 'emit it again with the same id' });
}
