import type { Presence } from '../../core/instances/instance-query.js';

/** Remembers the instances that have replied or announced their start, to notice those that end without a shutdown. */
export class InstanceRoster {
  /** By run id, least recently seen first. */
  private readonly known = new Map<string, SeenInstance & Pick<Presence, 'isStopping'>>();

  record({ runId, services, isStopping }: Presence, nowMs: number): void {
    // An instance still replies while it drains.
    const hasStopped = isStopping || this.known.get(runId)?.isStopping === true;
    this.known.delete(runId);
    this.known.set(runId, { services, isStopping: hasStopped, seenAtMs: nowMs });
    for (const [id, { seenAtMs }] of this.known) {
      if (this.known.size <= maxInstances && nowMs - seenAtMs < memoryMs) return;
      this.known.delete(id);
    }
  }

  /** The instances that have neither replied to the query that began at this time, nor announced their shutdown. */
  listCrashed(queriedAtMs: number): SeenInstance[] {
    return [...this.known.values()].filter(
      ({ isStopping, seenAtMs }) => !isStopping && seenAtMs < queriedAtMs && queriedAtMs - seenAtMs < memoryMs,
    );
  }
}

export interface SeenInstance {
  readonly services: readonly string[];
  /** When it last replied or announced itself. Unit: milliseconds since 1970. */
  readonly seenAtMs: number;
}

/** Longer than the five minutes for which Kubernetes delays a restart. */
const memoryMs = 600_000;
const maxInstances = 10_000;
