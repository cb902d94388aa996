import { isServiceName } from '../options/service.js';
import { hasTypes, toFields } from './reply-fields.js';

/**
 * A subscription of a service. The broker knows only its group, so a service lists its subscriptions in the field
 * `subscriptions` of its control channel's messages.
 */
export interface RecordedSubscription {
  /** Omitted for a server that has a control channel, but no service name. */
  readonly service?: string | undefined;
  readonly subject: string;
  readonly queueGroup?: string | undefined;
  readonly durableName?: string | undefined;
  /** The instance that wrote last did not have it: its handler was removed or moved, or runs in another deployment. */
  readonly isFormer?: true | undefined;
}

/** Reads the record in a control channel message, skipping malformed entries; `undefined` if it has none. */
export function parseSubscriptionRecord(bytes: Uint8Array): RecordedSubscription[] | undefined {
  try {
    const { subscriptions } = JSON.parse(Buffer.from(bytes).toString('utf8')) as Record<string, unknown>;
    return Array.isArray(subscriptions) ? subscriptions.slice(0, maxEntries).filter(isRecorded) : undefined;
  } catch {
    return undefined; // not JSON
  }
}

/**
 * The record that an instance with these subscriptions stores. It is empty for a service whose groups have always had its
 * own name, since the broker's names are enough for that.
 */
export function updateRecord(
  stored: readonly RecordedSubscription[],
  own: readonly RecordedSubscription[],
): RecordedSubscription[] {
  const keys = new Set(own.map(toKey));
  const former = stored.filter((one) => !keys.has(toKey(one))).map((one) => ({ ...one, isFormer: true as const }));
  const all = [...own, ...former];
  const isNeeded = all.some(({ service, queueGroup, durableName }) => (queueGroup ?? durableName) !== service);
  return isNeeded ? all.slice(0, maxEntries) : [];
}

export function isSameRecord(one: readonly RecordedSubscription[], other: readonly RecordedSubscription[]): boolean {
  const toText = (record: readonly RecordedSubscription[]): string =>
    record
      .map((entry) => `${toKey(entry)} ${entry.isFormer === true}`)
      .sort()
      .join();
  return toText(one) === toText(other);
}

const maxEntries = 1_000;

function toKey({ service, subject, queueGroup, durableName }: RecordedSubscription): string {
  return JSON.stringify([service, subject, queueGroup, durableName]);
}

function isRecorded(value: unknown): value is RecordedSubscription {
  const { service, subject, queueGroup, durableName } = toFields(value);
  return (service === undefined || isServiceName(service)) && hasTypes([subject, queueGroup ?? durableName], []);
}
