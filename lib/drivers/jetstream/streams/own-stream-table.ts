import type { ChannelPurpose } from '../../../core/driver/driver.js';
import { nsPerMs } from '../../../core/util/clock.js';
import type { StreamConfig } from '../connection/jetstream-api.js';
import type { JetStreamStreamOptions } from '../jetstream-options.js';

export type StreamPurpose = ChannelPurpose | 'waiting' | 'delayed';

/** A kind of stream that the package creates for itself. */
interface OwnStream {
  readonly holds: string;
  /** An existing stream with a lower limit than one of these is reported, or updated. */
  readonly required: Partial<StreamConfig>;
  /** The options of `jetstream({ stream })` that apply. The others are meant for events. */
  readonly options: readonly (keyof JetStreamStreamOptions)[];
  /** Replaces a larger `maxBytes`, since a stream reserves its `max_bytes` of the account's quota. */
  readonly small?: Partial<StreamConfig> & { readonly max_bytes: number };
  /** What happens while the stream is unavailable, and if it is lost. */
  readonly loss: string;
  /** What a `max_age` does, unless it is harmless. */
  readonly expiry?: string;
  /** What the package rejects above {@link maxFillRatio}, so that the server drops nothing. */
  readonly rejects?: string;
}

const mebibyte = 1_024 * 1_024;
const dayNs = 86_400_000 * nsPerMs;

/** `maxBytes` applies even to streams that hold little, since an account may require it. */
const commonOptions = ['replicas', 'maxBytes', 'duplicateWindowMs'] as const;

/** The driver creates, compares and updates these streams by this table, and `doctor` checks them by it. */
export const ownStreams: Readonly<Record<StreamPurpose, OwnStream>> = {
  deadLetters: {
    holds: 'dead letters',
    required: { discard: 'new' },
    options: commonOptions,
    loss: 'failed events cannot become dead letters, and stored ones cannot be replayed',
    expiry: 'older dead letters are deleted',
    rejects: 'new dead letters',
  },
  control: {
    holds: 'pauses',
    required: {},
    options: commonOptions,
    // Only the last message matters.
    small: { max_bytes: 4 * mebibyte },
    loss: 'pauses do not reach other instances or survive a restart',
    expiry: 'older pauses are deleted',
  },
  replays: {
    holds: 'replays',
    required: {},
    options: commonOptions,
    // Handled replays are deleted, and a full stream rejects new ones, so that their dead letters stay open.
    small: { max_bytes: 32 * mebibyte, retention: 'interest', discard: 'new' },
    loss: 'replayed dead letters do not reach their handlers',
  },
  schedules: {
    holds: 'schedules',
    required: {},
    options: commonOptions,
    small: { max_bytes: 4 * mebibyte },
    loss: 'a job without a stored event does not make up a missed run',
    expiry: 'older schedules are deleted',
  },
  waiting: {
    holds: 'retry records and rate limits',
    // A retry record must outlive its delay, so `max_age` is twice the longest delay that `backoffMs` allows.
    // Do not add `discard: new`: a full stream would then reject the writes that rate limits need.
    required: { max_msgs_per_subject: 2, max_age: 60 * dayNs },
    // The duplicate window is the server's, since the option's may be too short for `perSecond`.
    options: ['replicas', 'maxBytes'],
    // About 80,000 retry records.
    small: { max_bytes: 64 * mebibyte },
    loss: 'handlers with perSecond stop, and failed events get extra deliveries',
    expiry: 'events with a longer backoff get extra deliveries',
    rejects: 'new retry records',
  },
  delayed: {
    holds: 'delayed events',
    // The server honours `Nats-TTL: never` while it runs, but not when it opens its store.
    // Source: nats-server 2.15.2 server/filestore.go (expireMsgsOnRecover).
    required: { allow_msg_ttl: true, allow_msg_schedules: true, max_age: 0 },
    options: ['replicas', 'maxBytes'],
    loss: 'delayed events are neither accepted nor delivered',
    expiry: 'a server restart deletes every delayed event that is older than that',
    rejects: 'new delayed events',
  },
};

/** The share of a limit above which a stream with `rejects` counts as full. */
export const maxFillRatio = 0.8;

/** Whether a `max_age` deletes what the stream has to keep. 0 means no limit. */
export function expiresEarly(purpose: StreamPurpose, maxAgeNs: number): boolean {
  const { required, expiry } = ownStreams[purpose];
  const { max_age: wantedNs = 0 } = required;
  return expiry !== undefined && maxAgeNs > 0 && (wantedNs === 0 || maxAgeNs < wantedNs);
}
