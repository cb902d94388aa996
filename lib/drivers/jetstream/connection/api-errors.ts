import type { ErrorKind } from '../../shared/nats-errors.js';

/**
 * Adds two kinds to those of every NATS server. `missing`: the stream, consumer or message does not exist. `exists`:
 * another client has just created it.
 */
export type JetStreamErrorKind = ErrorKind | 'missing' | 'exists';

/** The kind of a JetStream API error, and how the user can fix it. */
export interface ApiErrorClass {
  readonly kind: JetStreamErrorKind;
  readonly advice?: string;
}

const transient: ApiErrorClass = { kind: 'transient' };
const final: ApiErrorClass = { kind: 'final' };
const missing: ApiErrorClass = { kind: 'missing' };
const alreadyExists: ApiErrorClass = { kind: 'exists' };
const setup = (advice: string): ApiErrorClass => ({ kind: 'setup', advice });

const moreResources = 'give JetStream more memory or storage, or remove streams';
const accountLimits = "raise the account's limits for JetStream";
const streamLimits = 'set maxBytes, maxMessages or replicas of jetstream({ stream }) as the account requires';
const workQueue = 'read the work queue with only one queue group, or use a stream with retention "limits"';
const noSources = 'give the subject another stream: a stream with allow_msg_schedules cannot have sources';
const upgrade = 'upgrade the server that has the stream';

/**
 * JetStream's error codes (`err_code`), each with the server's description. Codes that only other kinds of requests can
 * cause are in {@link codesOfOtherRequests}.
 * Source: nats-server 2.15.2 server/errors.json.
 */
export const apiErrors: ReadonlyMap<number, ApiErrorClass> = new Map([
  // The server, its cluster or its queue is busy.
  [10_004, transient], // incomplete results
  [10_007, transient], // JetStream cluster not assigned to this server
  [10_008, transient], // JetStream system temporarily unavailable
  [10_009, transient], // JetStream cluster can not handle request
  [10_041, transient], // {a reason of raft}
  [10_048, transient], // {why the cluster could not place the stream}
  [10_118, transient], // stream is offline
  [10_119, transient], // consumer is offline
  [10_124, transient], // stream move already in progress
  [10_129, transient], // stream reconfiguration not in progress
  [10_158, transient], // duplicate message id is in process
  [10_167, transient], // too many requests
  [10_202, transient], // cluster member change is in progress
  [10_226, transient], // stream reconfiguration already in progress
  // The cluster has not discovered all its servers yet, or is too small for the replicas [JS-CONN-3].
  [10_005, { kind: 'transient', advice: 'use at most as many replicas as there are servers with free storage' }],

  // Generic codes whose description gives the reason; see `storeProblems`.
  [10_012, transient], // {why the consumer could not be made}
  [10_049, transient], // {why the stream could not be made}
  [10_051, transient], // {a reason}
  [10_077, transient], // {why the event could not be stored}
  [10_096, transient], // stream not valid
  [10_104, transient], // error creating store for consumer: {a reason}

  [10_014, missing], // consumer not found
  [10_037, missing], // no message found
  [10_059, missing], // stream not found
  [10_149, missing], // consumer does not exist

  [10_013, alreadyExists], // consumer name already in use
  [10_058, alreadyExists], // stream name already in use with a different configuration
  [10_105, alreadyExists], // consumer already exists and is still active
  [10_148, alreadyExists], // consumer already exists

  // Limits and settings of the operator.
  [10_002, setup(accountLimits)], // resource limits exceeded for account
  [10_023, setup(moreResources)], // insufficient resources
  [10_028, setup(moreResources)], // insufficient memory resources available
  [10_047, setup(moreResources)], // insufficient storage resources available
  [10_026, setup('raise max_consumers of the stream or the account')], // maximum consumers limit reached
  [10_027, setup('raise the number of streams that the account may have')], // maximum number of streams reached
  [10_035, setup('check the account of this user')], // account not found
  [10_039, setup('enable JetStream for the account')], // JetStream not enabled for account
  [10_076, setup('run the server with JetStream (-js)')], // JetStream not enabled
  [10_010, setup('use a cluster with JetStream, or one replica')], // JetStream clustering support required
  [10_074, setup('use replicas: 1 with a single server')], // replicas > 1 not supported in non-clustered mode
  [10_053, setup(streamLimits)], // {the limit that the stream would exceed}
  [10_113, setup(streamLimits)], // account requires a stream config to have max bytes set
  [10_120, setup(accountLimits)], // no JetStream default or applicable tiered limit present
  [10_122, setup(streamLimits)], // stream max bytes exceeds account limit max stream bytes
  [10_054, setup('raise max_msg_size of the stream, or send less')], // message size exceeds maximum allowed
  [10_065, setup("name one stream for these subjects, or use streams: 'require'")], // subjects overlap with an existing stream
  [10_109, setup('publish to another subject: the stream is sealed')], // invalid operation on sealed stream
  [10_121, setup('lower maxInFlight, or raise max_ack_pending')], // consumer max ack pending exceeds system limit of {limit}
  [10_153, setup('raise inactive_threshold of the stream')], // consumer inactive threshold exceeds system limit of {limit}
  [10_098, setup(workQueue)], // workqueue stream requires explicit ack
  [10_099, setup(workQueue)], // multiple non-filtered consumers not allowed on workqueue stream
  [10_100, setup(workQueue)], // filtered consumer not unique on workqueue stream
  [10_101, setup("use startAt: 'first' with a work queue")], // consumer must be deliver all on workqueue stream
  [10_185, setup(upgrade)], // JetStream minimum api level required
  [10_194, setup(upgrade)], // stream is offline: {a reason, mostly that the server is too old for it}
  [10_195, setup(upgrade)], // consumer is offline: {a reason}
  [10_187, setup(noSources)], // stream source can not also schedule messages
  [10_169, setup('publish to another stream: this one is a counter stream')], // message counter increment is missing

  // Invalid requests.
  [10_003, final], // bad request
  [10_025, final], // invalid JSON: {a reason}
  [10_052, final], // {what is wrong with the configuration of the stream}
  [10_093, final], // consumer filter subject is not a valid subset of the interest subjects
  [10_097, final], // header size exceeds maximum allowed of 64k
  [10_102, final], // consumer name is too long, maximum allowed is {max}
  [10_103, final], // durable name can not contain '.', '*', '>'
  [10_127, final], // Consumer name can not contain path separators
  [10_128, final], // Stream name can not contain path separators
  [10_131, final], // Consumer create request did not match filtered subject from create subject
  [10_135, final], // consumer metadata exceeds maximum size of {limit}
]);

/**
 * The codes for features that this driver never uses, such as mirrors, counters, batches and push consumers, and for
 * invalid sources and schedules. They are treated as permanent.
 */
export const codesOfOtherRequests: ReadonlySet<number> = new Set([
  10_006, 10_011, 10_015, 10_016, 10_017, 10_018, 10_019, 10_020, 10_021, 10_022, 10_024, 10_029, 10_030, 10_031,
  10_032, 10_033, 10_034, 10_036, 10_038, 10_040, 10_042, 10_043, 10_044, 10_045, 10_046, 10_050, 10_055, 10_056,
  10_057, 10_060, 10_061, 10_062, 10_063, 10_064, 10_066, 10_067, 10_068, 10_069, 10_070, 10_071, 10_072, 10_073,
  10_075, 10_078, 10_079, 10_080, 10_081, 10_082, 10_083, 10_084, 10_085, 10_086, 10_087, 10_088, 10_089, 10_090,
  10_091, 10_092, 10_094, 10_095, 10_106, 10_107, 10_108, 10_110, 10_111, 10_112, 10_114, 10_115, 10_116, 10_117,
  10_123, 10_125, 10_126, 10_130, 10_132, 10_133, 10_134, 10_136, 10_137, 10_138, 10_139, 10_140, 10_141, 10_142,
  10_143, 10_144, 10_145, 10_146, 10_147, 10_150, 10_151, 10_152, 10_154, 10_155, 10_156, 10_157, 10_159, 10_160,
  10_161, 10_162, 10_163, 10_164, 10_165, 10_166, 10_168, 10_170, 10_171, 10_172, 10_173, 10_174, 10_175, 10_176,
  10_177, 10_178, 10_179, 10_180, 10_181, 10_182, 10_183, 10_184, 10_186, 10_188, 10_189, 10_190, 10_191, 10_192,
  10_193, 10_196, 10_197, 10_198, 10_199, 10_200, 10_201, 10_203, 10_204, 10_205, 10_206, 10_207, 10_208, 10_209,
  10_210, 10_211, 10_212, 10_213, 10_214, 10_215, 10_216, 10_217, 10_218, 10_219, 10_220, 10_221, 10_222, 10_223,
  10_224, 10_225, 10_227, 10_228,
]);

/** Storage errors, which arrive under a generic code. Source: nats-server 2.15.2 server/store.go. */
const storeProblems: readonly (readonly [RegExp, ApiErrorClass])[] = [
  [
    /^maximum (messages|bytes|messages per subject) exceeded/,
    setup('raise the limits of the stream, or have it drop old events'),
  ],
  [/^message too large/, setup('raise max_msg_size of the stream, or send less')],
  [
    /no space left on device|disk quota exceeded|read-only file system|permission denied/,
    setup('check the disk of the server'),
  ],
];

const codesWithReason: ReadonlySet<number> = new Set([10_012, 10_049, 10_051, 10_077, 10_104]);

/** Classifies a JetStream API error. A code from a newer server is classified by its HTTP-like status. */
export function classifyApiError(errorCode: number, status: number, description: string): ApiErrorClass {
  if (codesWithReason.has(errorCode)) {
    const known = storeProblems.find(([pattern]) => pattern.test(description));
    if (known !== undefined) return known[1];
  }
  const isTemporary = status >= 500 || status === 429 || status === 409 || status === 408;
  return apiErrors.get(errorCode) ?? (isTemporary && !codesOfOtherRequests.has(errorCode) ? transient : final);
}

/**
 * How to react to a status message in a pull inbox.
 * - `alive`: a heartbeat.
 * - `over`: the pull request has ended; send the next one.
 * - `busy`: send the next one after a delay.
 * - `election`: the same, and the consumer has a new leader.
 * - `large`: the next event exceeds the request's remaining bytes; pull it separately.
 * - `lost`: the consumer was deleted or has moved; look it up again.
 * - `limit`: the request exceeds a limit of the consumer; repeat it with less.
 * - `setup`: the consumer was reconfigured so that it cannot be pulled from.
 */
export type PullStatusKind = 'alive' | 'over' | 'large' | 'busy' | 'election' | 'lost' | 'limit' | 'setup';

/** A status message for a pull request. Source: nats-server 2.15.2 server/consumer.go, jetstream.go, client.go. */
export interface PullStatus {
  readonly code: number;
  /** The start of its description. */
  readonly text: string;
  readonly kind: PullStatusKind;
  readonly advice?: string;
}

const pullConsumer =
  'make it a pull consumer without priority groups again; if other members of the group have singleActive, set it here too';

export const pullStatuses: readonly PullStatus[] = [
  { code: 100, text: 'Idle Heartbeat', kind: 'alive' },
  { code: 100, text: 'FlowControl Request', kind: 'alive' },
  { code: 400, text: 'Bad Request', kind: 'setup', advice: pullConsumer },
  { code: 404, text: 'No Messages', kind: 'over' },
  { code: 408, text: 'Request Timeout', kind: 'over' },
  { code: 408, text: 'Interest Expired', kind: 'over' },
  { code: 408, text: 'Requests Pending', kind: 'over' },
  { code: 409, text: 'Batch Completed', kind: 'over' },
  { code: 409, text: 'Message Size Exceeds MaxBytes', kind: 'large' },
  { code: 409, text: 'Leadership Change', kind: 'election' },
  { code: 409, text: 'Server Shutdown', kind: 'busy' },
  { code: 409, text: 'Exceeded MaxWaiting', kind: 'busy', advice: 'raise max_waiting of the consumer' },
  { code: 409, text: 'Exceeded MaxRequestBatch', kind: 'limit' },
  { code: 409, text: 'Exceeded MaxRequestExpires', kind: 'limit' },
  { code: 409, text: 'Exceeded MaxRequestMaxBytes', kind: 'limit' },
  { code: 409, text: 'Consumer Deleted', kind: 'lost' },
  { code: 409, text: 'Consumer is push based', kind: 'setup', advice: pullConsumer },
  { code: 412, text: 'Required Api Level', kind: 'setup', advice: upgrade },
  { code: 423, text: 'Nats-Wrong-Pin-Id', kind: 'setup', advice: pullConsumer },
  { code: 423, text: 'Nats-Pin-Id mismatch', kind: 'setup', advice: pullConsumer },
  // No responders: the consumer, its stream or JetStream itself is gone.
  { code: 503, text: '', kind: 'lost' },
];

/** An unknown status from a newer server ends the pull request, and the next one follows after a delay. */
export function classifyPullStatus(code: number, text: string): PullStatus {
  return (
    pullStatuses.find((known) => known.code === code && text.startsWith(known.text)) ?? { code, text, kind: 'busy' }
  );
}
