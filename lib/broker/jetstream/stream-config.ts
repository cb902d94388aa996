import { overlaps } from '../../core/options/subject-patterns.js';
import { nsPerMs } from '../../core/util/clock.js';
import { isValidSubject } from '../nats/subject.js';
import { invalidStream, RequestError, unsupported } from './request-error.js';
import { SubjectTransform } from './subject-transform.js';
import type { TransformConfig } from './subject-transform.js';

/** The stream settings that the broker implements; others are stored unchanged. Durations are in nanoseconds. */
export interface StreamConfig {
  readonly name: string;
  readonly subjects?: readonly string[];
  readonly retention: 'limits' | 'interest' | 'workqueue';
  readonly discard: 'old' | 'new';
  readonly storage: 'file' | 'memory';
  readonly num_replicas: number;
  /** No limit: -1, and 0 for the age. */
  readonly max_consumers: number;
  readonly max_msgs: number;
  readonly max_bytes: number;
  readonly max_msgs_per_subject: number;
  readonly max_msg_size: number;
  readonly max_age: number;
  readonly duplicate_window: number;
  readonly discard_new_per_subject?: boolean;
  readonly no_ack?: boolean;
  readonly sealed: boolean;
  readonly deny_delete: boolean;
  readonly deny_purge: boolean;
  readonly allow_rollup_hdrs: boolean;
  readonly allow_direct: boolean;
  readonly allow_msg_ttl?: boolean;
  readonly allow_msg_schedules?: boolean;
  /** The TTL of the marker that is left when a subject's last message expires. */
  readonly subject_delete_marker_ttl?: number;
  readonly first_seq?: number;
  readonly mirror?: SourceConfig;
  readonly sources?: readonly SourceConfig[];
  readonly subject_transform?: TransformConfig;
  readonly consumer_limits: { readonly max_ack_pending?: number; readonly inactive_threshold?: number };
  readonly metadata?: Readonly<Record<string, string>>;
}

/** A source or mirror of a stream. */
export interface SourceConfig {
  readonly name: string;
  readonly filter_subject?: string;
  readonly subject_transforms?: readonly TransformConfig[];
  readonly opt_start_seq?: number;
  readonly opt_start_time?: string;
  readonly external?: unknown;
  readonly consumer?: { readonly name: string };
}

const defaultDuplicateWindowNs = 120_000 * nsPerMs;
const minDurationNs = 100 * nsPerMs;
const maxNameLength = 255;

/** Settings that change a stream's behaviour and that only a real server implements. */
const unsupportedSettings = [
  'republish',
  'allow_msg_counter',
  'allow_atomic',
  'allow_batched',
  'template_owner',
] as const;

/**
 * Applies defaults and validates. Source: nats-server 2.15.2 server/stream.go (checkStreamCfg).
 * @throws RequestError
 */
export function resolveStreamConfig(given: Partial<StreamConfig>): StreamConfig {
  const config = complete(given);
  assertSupported(given, config);
  checkSubjects(config);
  const { max_age: ageNs, duplicate_window: windowNs, discard, max_msgs_per_subject: perSubject } = config;
  const problems: readonly (readonly [boolean, string])[] = [
    [ageNs < 0, 'max age can not be negative'],
    [ageNs > 0 && ageNs < minDurationNs, 'max age needs to be >= 100ms'],
    [windowNs < 0, 'duplicates window can not be negative'],
    [ageNs > 0 && windowNs > ageNs, 'duplicates window can not be larger then max age'],
    [windowNs > 0 && windowNs < minDurationNs, 'duplicates window needs to be >= 100ms'],
    [config.deny_purge && config.allow_rollup_hdrs, 'roll-ups require the purge permission'],
    [
      config.discard_new_per_subject === true && discard !== 'new',
      'discard new per subject requires discard new policy to be set',
    ],
    [
      config.discard_new_per_subject === true && perSubject <= 0,
      'discard new per subject requires max msgs per subject > 0',
    ],
    [config.allow_msg_schedules === true && discard === 'new', 'message scheduling cannot use discard new'],
  ];
  const problem = problems.find(([applies]) => applies);
  if (problem !== undefined) throw invalidStream(problem[1]);
  return config;
}

function complete(given: Partial<StreamConfig>): StreamConfig {
  const { name = '', mirror, sources = [], max_age: ageNs = 0 } = given;
  if (!isAssetName(name)) {
    throw invalidStream("stream name is required and can not contain '.', '*', '>', '\\', '/'");
  }
  if (name.length > maxNameLength) throw invalidStream(`stream name is too long, maximum allowed is ${maxNameLength}`);
  const hasMarkers = (given.subject_delete_marker_ttl ?? 0) > 0;
  const asked = given.duplicate_window ?? 0;
  const isCopy = mirror !== undefined || sources.length > 0;
  const windowNs = isCopy ? 0 : Math.min(defaultDuplicateWindowNs, ageNs > 0 ? ageNs : Infinity);
  const subjects = (given.subjects ?? []).length > 0 ? given.subjects : isCopy ? undefined : [name];
  return {
    ...given,
    name,
    ...(subjects !== undefined && { subjects }),
    retention: given.retention ?? 'limits',
    discard: given.discard ?? 'old',
    storage: given.storage ?? 'file',
    num_replicas: Math.max(given.num_replicas ?? 1, 1),
    max_consumers: normalizeLimit(given.max_consumers),
    max_msgs: normalizeLimit(given.max_msgs),
    max_bytes: normalizeLimit(given.max_bytes),
    max_msgs_per_subject: normalizeLimit(given.max_msgs_per_subject),
    max_msg_size: normalizeLimit(given.max_msg_size),
    max_age: ageNs,
    duplicate_window: asked > 0 ? asked : windowNs,
    sealed: given.sealed ?? false,
    deny_delete: given.deny_delete ?? false,
    deny_purge: given.deny_purge ?? false,
    ...(hasMarkers && { allow_msg_ttl: true }),
    // Schedules and markers roll up their subject.
    allow_rollup_hdrs: given.allow_rollup_hdrs === true || given.allow_msg_schedules === true || hasMarkers,
    allow_direct: given.allow_direct ?? false,
    consumer_limits: given.consumer_limits ?? {},
  };
}

/** 0 and less mean no limit. */
function normalizeLimit(given: number | undefined): number {
  return given === undefined || given <= 0 ? -1 : given;
}

function assertSupported(given: object, config: StreamConfig): void {
  const wanted = unsupportedSettings.find((name) => Boolean((given as Record<string, unknown>)[name]));
  if (wanted !== undefined) throw unsupported(`the stream setting ${wanted}`);
  if (config.num_replicas > 1) throw new RequestError(500, 10_074, 'replicas > 1 not supported in non-clustered mode');
  const { mirror, sources = [] } = config;
  for (const source of [...(mirror === undefined ? [] : [mirror]), ...sources])
    if (source.external !== undefined) throw unsupported('sources in another account or domain');
}

function checkSubjects({ subjects = [], mirror, sources = [], ...config }: StreamConfig): void {
  if (mirror !== undefined) {
    if (subjects.length > 0) throw new RequestError(400, 10_034, 'stream mirrors can not contain subjects');
    if (sources.length > 0) throw new RequestError(400, 10_031, 'stream mirrors can not also contain other sources');
    if (config.allow_msg_schedules === true)
      throw new RequestError(400, 10_186, 'stream mirrors can not also schedule messages');
  }
  if (sources.length > 0 && config.allow_msg_schedules === true)
    throw new RequestError(400, 10_187, 'stream source can not also schedule messages');
  for (const [index, subject] of subjects.entries()) {
    if (!isValidSubject(subject)) throw invalidStream('invalid subject');
    if (subjects.indexOf(subject) !== index) throw invalidStream('duplicate subjects detected');
    if (subject === '>' && config.no_ack !== true)
      throw invalidStream('capturing all subjects requires no-ack to be true');
    if (config.no_ack !== true && overlaps(subject, '$JS.>') && !subject.startsWith('$JS.EVENT.'))
      throw invalidStream('subjects that overlap with jetstream api require no-ack to be true');
    const other = subjects.slice(index + 1).find((one) => overlaps(one, subject));
    if (other !== undefined) throw invalidStream(`subject "${subject}" overlaps with "${other}"`);
  }
  if (subjects.length === 0 && mirror === undefined && sources.length === 0)
    throw invalidStream('stream needs at least one configured subject or be a source/mirror');
  if (config.subject_transform !== undefined)
    new SubjectTransform(
      config.subject_transform,
      (reason) => new RequestError(400, 10_156, `stream transform: ${reason}`),
    );
}

/**
 * Rejects changes to immutable settings. Source: nats-server 2.15.2 server/stream.go (configUpdateCheck).
 * @throws RequestError
 */
export function checkStreamUpdate(before: StreamConfig, next: StreamConfig): void {
  const isWorkQueueChanged =
    next.retention !== before.retention && (next.retention === 'workqueue' || before.retention === 'workqueue');
  const problems: readonly (readonly [boolean, string])[] = [
    [next.storage !== before.storage, 'stream configuration update can not change storage type'],
    [isWorkQueueChanged, 'stream configuration update can not change retention policy to/from workqueue'],
    [before.sealed && !next.sealed, 'stream configuration update can not unseal a sealed stream'],
    [before.deny_delete && !next.deny_delete, 'stream configuration update can not cancel deny message deletes'],
    [before.deny_purge && !next.deny_purge, 'stream configuration update can not cancel deny purge'],
    [before.allow_msg_ttl === true && next.allow_msg_ttl !== true, 'message TTL status can not be disabled'],
    [before.allow_msg_schedules === true && next.allow_msg_schedules !== true, 'message schedules can not be disabled'],
  ];
  const problem = problems.find(([applies]) => applies);
  if (problem !== undefined) throw invalidStream(problem[1]);
  if (next.mirror !== undefined && JSON.stringify(next.mirror) !== JSON.stringify(before.mirror))
    throw new RequestError(400, 10_055, 'stream mirror configuration can not be updated');
}

/** A stream or consumer name must be a single subject token. */
export function isAssetName(name: string): boolean {
  return /^[^\s.*>\\/]+$/.test(name);
}
