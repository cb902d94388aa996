import { hasEvents, holds, unlessMissing } from '../connection/jetstream-api.js';
import type { ConsumerInfo, JetStreamApi, StreamInfo } from '../connection/jetstream-api.js';

/** After an event, a subscription is checked when this many heartbeats have passed without another. */
const checksAfter: ReadonlySet<number> = new Set([3, 6, 10]);
/** One minute, in heartbeats. */
const checksEvery = 20;
/** Every tenth check is a full one, to revert edits of a consumer that have had no effect yet. */
const maxShortChecks = 9;

/**
 * Decides when a subscription without events checks its stream and consumer. If the consumer had nothing left to deliver
 * and the stream has not changed since, no event can be waiting, so the check ends after one request for the stream.
 */
export class IdleChecks {
  private lastSequence = 0;
  private quietCount = 0;
  private hasHadEvents = false;
  /** The stream at the last full check. */
  private stream: { readonly name: string; readonly version: string } | undefined;
  private shortChecksLeft = 0;

  constructor(
    private readonly subject: string,
    private readonly api: Pick<JetStreamApi, 'streamInfo'>,
  ) {}

  /** Call it with the position at which the subscription starts. */
  start(lastSequence: number): void {
    this.lastSequence = lastSequence;
  }

  /** Call it at every heartbeat. With `isUrgent`, a check is due whenever no new event has arrived since the last call. */
  isDue(lastSequence: number, isUrgent: boolean): boolean {
    this.quietCount = lastSequence === this.lastSequence ? this.quietCount + 1 : 0;
    this.lastSequence = lastSequence;
    this.hasHadEvents ||= this.quietCount === 0;
    if (this.quietCount === 0) return false;
    return isUrgent || this.quietCount % checksEvery === 0 || (this.hasHadEvents && checksAfter.has(this.quietCount));
  }

  requireFullCheck(): void {
    this.shortChecksLeft = 0;
  }

  /** Call it after a full check has succeeded. */
  recordFullCheck(stream: StreamInfo, consumer: ConsumerInfo): void {
    const { config } = stream;
    const version = getVersion(stream);
    // If other subjects keep changing the stream, a short check would only add a request.
    const isStable = this.stream === undefined || this.stream.version === version;
    const isIdle = !hasEvents(consumer) && consumer.paused !== true && holds(config, this.subject);
    this.stream = { name: config.name, version };
    // With retention "interest", the stream would not keep the events that an edited filter excludes.
    this.shortChecksLeft = isStable && isIdle && config.retention !== 'interest' ? maxShortChecks : 0;
  }

  /** The short check. Resolves with false if a full one is needed. Rejects with a `JetStreamApiError`. */
  async isStreamUnchanged(): Promise<boolean> {
    const { stream } = this;
    if (stream === undefined || this.shortChecksLeft === 0) return false;
    const found = await unlessMissing(this.api.streamInfo(stream.name));
    // An event may have arrived meanwhile.
    if (this.shortChecksLeft === 0) return false;
    this.shortChecksLeft -= 1;
    return found !== undefined && getVersion(found) === stream.version;
  }
}

/** A restored stream may have grown to the same sequence again, but not at the same time. */
function getVersion({ created, config, state }: StreamInfo): string {
  return JSON.stringify([created, config, state.last_seq, state.last_ts]);
}
