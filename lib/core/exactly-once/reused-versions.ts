import { createHash } from 'node:crypto';

import type { HandlerDelivery } from '../delivery/run.js';
import { describeValue } from '../errors/describe.js';
import type { VersionedEntity } from '../store/event-store.js';
import { WarningFilter } from '../util/warning-filter.js';
import { toVersionName } from './retried-versions.js';

/**
 * Warns once per handler if a new event is skipped because an earlier one had its version. The store keeps only the number,
 * so this compares with the last events that this instance has applied or parked.
 */
export class ReusedVersions {
  private readonly digests = new Map<string, string>();
  private readonly warnings = new WarningFilter();

  constructor(private readonly warn: (text: string) => void) {}

  record(entity: VersionedEntity, delivery: HandlerDelivery): void {
    // With `latest`, publishers send a state again on purpose.
    if (entity.mode === 'latest') return;
    this.digests.set(toVersionName(entity), computeDigest(delivery));
    if (this.digests.size > maxEvents) this.digests.delete(this.digests.keys().next().value ?? '');
  }

  /** For an event that does not run. Returns whether its version is on record. */
  check(entity: VersionedEntity, delivery: HandlerDelivery, handler: string): boolean {
    const digest = this.digests.get(toVersionName(entity));
    if (digest === undefined) return false;
    if (digest !== computeDigest(delivery) && this.warnings.allows(handler)) {
      const { subject, sequence } = delivery.message;
      this.warn(
        `${handler}: event ${sequence} of ${describeValue(subject)} was skipped, because an event with another subject or ` +
          `payload already had version ${entity.version} of ${entity.stream} ${describeValue(entity.key)}; ` +
          'unless it is a copy of that event, its publisher must raise the version, also for a deletion, and must not reuse an id',
      );
    }
    return true;
  }
}

const maxEvents = 1_000;

/** Headers from a deserializer are part of the bytes, and may differ in a duplicate. Then only the subject is compared. */
function computeDigest({ message, headers }: HandlerDelivery): string {
  const hash = createHash('sha256').update(message.subject);
  return (headers === undefined ? hash.update(message.data) : hash).digest('base64');
}
