import { pauseFor } from '../../../core/clock.js';
import type { Clock } from '../../../core/clock.js';
import { covers } from '../../../core/options/subject-patterns.js';
import {
  decodeHeaders,
  holds,
  isForbidden,
  isMissing,
  isAlreadyExists,
  JetStreamApiError,
  configurationError,
  unlessMissing,
} from '../jetstream-api.js';
import type { JetStreamApi, StoredEvent, StreamConfig, StreamInfo, StreamSource } from '../jetstream-api.js';
import type { ResolvedJetStreamOptions } from '../jetstream-options.js';
import { escapeName } from '../escape-name.js';
import type { JetStreamStreams, KnownStream } from '../jetstream-streams.js';
import { isOlder } from '../connection/server-version.js';

/** The stream of the events that go out later, unless an operator has given its subjects to another one. */
export const laterStream = 'later';
/** Where an event waits: `_later.<subject>.<id>`. */
const schedulePrefix = '_later';
/** Where the server puts it when it is due; the stream of its subject takes it from there. */
const duePrefix = '_due';

/** For so long a stream can be without a server and still get what was due meanwhile. */
const dueIsKeptMs = 86_400_000;
/** How long a look at the streams counts: somebody may delete one, or move a subject. */
const lookCountsMs = 30_000;
const nsPerMs = 1_000_000;
const sourcePollMs = 20;

const oldestServer = [2, 12] as const;

/** Where an event waits for its time. An id is one token, so that no two events share a place. */
export function toScheduleSubject(subject: string, id: string): string {
  return `${schedulePrefix}.${subject}.${escapeName(id)}`;
}

/** The headers that make a stored event wait; each ends its line. */
export function createScheduleHeaders(subject: string, atMs: number, ttl: string | undefined): string {
  const life = ttl === undefined ? '' : `Nats-Schedule-TTL: ${ttl}\r\n`;
  const time = new Date(atMs).toISOString();
  // Without a limit of its own it would be gone after the time for which events are kept that were due.
  return `Nats-Schedule: @at ${time}\r\nNats-Schedule-Target: ${duePrefix}.${subject}\r\nNats-TTL: never\r\n${life}`;
}

/** When the event of this id goes out; `undefined` if none waits, or if this user must not see it. */
export async function findDueTime(api: JetStreamApi, subject: string, id: string): Promise<string | undefined> {
  const waiting = toScheduleSubject(subject, id);
  try {
    const stream = await api.findStreamName(waiting);
    if (stream === undefined) return undefined;
    const event = await api.request<StoredEvent>(`STREAM.MSG.GET.${stream}`, { last_by_subj: waiting });
    return /^Nats-Schedule: @at (\S+)/m.exec(decodeHeaders(event))?.[1];
  } catch (error) {
    if (isMissing(error) || isForbidden(error)) return undefined;
    throw error;
  }
}

/** Whether a stream is the one of the events that go out later: no service reads from it. */
export function isScheduleStream(config: Pick<StreamConfig, 'subjects'>): boolean {
  return holds(config, `${schedulePrefix}.any.id`) && holds(config, `${duePrefix}.any`);
}

/** Whether a stream copies events of others, beside those of its own that were due. */
export function hasForeignSources({ sources = [] }: Pick<StreamConfig, 'sources'>): boolean {
  const isDue = ({ src }: { readonly src: string }): boolean => src.startsWith(`${duePrefix}.`);
  return sources.some(({ subject_transforms: taken }) => taken?.every(isDue) !== true);
}

interface Prepared {
  readonly stream: KnownStream;
  readonly untilMs: number;
}

/**
 * Events that go out later. They wait in a stream of their own, and the server itself writes them out when they are due:
 * no process has to run for that. The stream of their subject has that one as a source.
 *
 * They cannot wait in the stream of their subject: its limits, and its retention, would delete them there.
 */
export class DelayedEvents {
  private readonly prepared = new Map<string, Prepared>();

  constructor(
    private readonly api: JetStreamApi,
    private readonly streams: JetStreamStreams,
    private readonly options: ResolvedJetStreamOptions,
    private readonly server: DelayedEventsHost,
  ) {}

  /** The stream where events for a subject wait, as far as it is known; `undefined` asks for {@link find}. */
  known(subject: string): KnownStream | undefined {
    const prepared = this.prepared.get(subject);
    return prepared !== undefined && prepared.untilMs > this.server.clock.nowMs() ? prepared.stream : undefined;
  }

  /** Makes sure that events for a subject can wait and will go out. Rejects with a `JetStreamApiError`. */
  async find(subject: string): Promise<KnownStream> {
    const stream = await this.prepare(subject);
    this.prepared.set(subject, { stream, untilMs: this.server.clock.nowMs() + lookCountsMs });
    return stream;
  }

  /** Extra header lines for an event with an id, which may replace another. */
  prepareSend(_subject: string, _id: string): Promise<{ readonly headers: string }> {
    return Promise.resolve({ headers: '' });
  }

  forget(subject: string): void {
    this.prepared.delete(subject);
  }

  forgetAll(): void {
    this.prepared.clear();
  }

  /** Removes an event that waits; resolves with false if there is none. Rejects with a `JetStreamApiError`. */
  async cancel(subject: string, id: string): Promise<boolean> {
    this.refuseOldServer();
    const waiting = toScheduleSubject(subject, id);
    const name = this.known(subject)?.name ?? (await this.api.findStreamName(waiting));
    if (name === undefined) return false;
    const purge = this.api.request<{ readonly purged?: number }>(`STREAM.PURGE.${name}`, { filter: waiting });
    const { purged = 0 } = (await unlessMissing(purge)) ?? {};
    return purged > 0;
  }

  private async prepare(subject: string): Promise<KnownStream> {
    this.refuseOldServer();
    const later = await this.findLater(subject);
    const { name, isClosed, isMirror } = await this.streams.find(subject);
    if (isMirror === true)
      throw configurationError(`the stream "${name}" is a mirror`, 'publish where the stream is that it copies');
    if (isClosed) throw new JetStreamApiError(`the stream "${name}" is still being copied from STAN`, 503);
    await this.connect(name, later, subject);
    return this.streams.describe({ name: later });
  }

  private refuseOldServer(): void {
    const version = this.server.version();
    if (isOlder(version, oldestServer)) throw tooOld(`nats-server ${version}`);
  }

  /** The name of the stream where events wait, which is made if there is none. */
  private async findLater(subject: string): Promise<string> {
    const found = await this.api.findStream(toScheduleSubject(subject, 'id'));
    if (found === undefined) return this.makeLater();
    const { name, allow_msg_schedules: canWait, allow_msg_ttl: canExpire } = found.config;
    if (canWait === true && canExpire === true && isScheduleStream(found.config)) return name;
    throw configurationError(
      `the stream "${name}" takes "${schedulePrefix}.${subject}", and keeps no event for later`,
      `take the subject out of it, or make it like ${JSON.stringify(this.laterConfig())}`,
    );
  }

  private async makeLater(): Promise<string> {
    const config = this.laterConfig();
    if (this.options.streams === 'require') {
      throw configurationError(
        "no stream keeps events for later, and streams: 'require' does not create one",
        `add ${JSON.stringify(config)}`,
      );
    }
    try {
      const { config: made } = await this.api.createStream(config);
      if (made.allow_msg_schedules === true) return laterStream;
    } catch (error) {
      if (!isAlreadyExists(error)) throw error;
      const { config: other } = await this.api.streamInfo(laterStream);
      // Another process has just made it.
      if (isScheduleStream(other)) return laterStream;
      throw configurationError(
        `the stream "${laterStream}" has other events than those that go out later`,
        `make a stream of another name for these: ${JSON.stringify({ ...config, name: 'for-later' })}`,
      );
    }
    // An older server, behind this one, ignores what it does not know.
    await this.api.request(`STREAM.DELETE.${laterStream}`);
    throw tooOld('the server that would have the stream');
  }

  private laterConfig(): StreamConfig {
    return {
      name: laterStream,
      subjects: [`${schedulePrefix}.>`, `${duePrefix}.>`],
      storage: 'file',
      num_replicas: this.options.stream.replicas ?? 1,
      max_age: dueIsKeptMs * nsPerMs,
      allow_msg_ttl: true,
      allow_msg_schedules: true,
    };
  }

  /** Has the stream of a subject take from the other one what is due. Another process may change the stream meanwhile. */
  private async connect(stream: string, later: string, subject: string): Promise<void> {
    const due = `${duePrefix}.${subject}`;
    const deadline = this.server.clock.nowMs() + this.server.timeoutMs;
    for (;;) {
      const info = await this.api.streamInfo(stream);
      const source = info.sources?.find((one) => takes(one, later, due));
      // An event that was due before the stream listens could be skipped.
      if (source !== undefined && source.active >= 0) return;
      if (this.server.clock.nowMs() > deadline)
        throw new JetStreamApiError(`the stream "${stream}" gets no answer from its source "${later}"`, 503);
      if (!(info.config.sources ?? []).some((one) => takes(one, later, due)))
        await this.addSource(info, later, subject);
      await pauseFor(this.server.clock, sourcePollMs);
    }
  }

  private async addSource({ config, created }: StreamInfo, later: string, subject: string): Promise<void> {
    const { sources = [], subjects = [] } = config;
    const pattern = subjects.find((one) => covers(one, subject)) ?? subject;
    const isPartlyTaken = sources.some(
      ({ name, subject_transforms: taken }) =>
        name === later && taken?.some(({ src }) => covers(`${duePrefix}.${pattern}`, src)) === true,
    );
    const source = createSource(later, isPartlyTaken ? subject : pattern, created);
    if (this.options.streams === 'require') {
      throw configurationError(
        `the stream "${config.name}" does not take events from "${later}" when they are due, and streams: 'require' changes none`,
        `add to its sources ${JSON.stringify(source)}`,
      );
    }
    await this.api.updateStream({ ...config, sources: [...sources, source] });
  }
}

/** What it has to know of its server. */
export interface DelayedEventsHost {
  readonly clock: Clock;
  readonly timeoutMs: number;
  /** The version of the server that it is connected to. */
  version(): string;
}

function takes(
  { name, subject_transforms: taken }: Pick<StreamSource, 'name' | 'subject_transforms'>,
  later: string,
  due: string,
): boolean {
  return name === later && taken?.some(({ src }) => covers(src, due)) === true;
}

/** What was due before the stream was made belongs to one of the same name that is gone. */
function createSource(later: string, pattern: string, created: string): StreamSource {
  let wildcards = 0;
  const dest = pattern.replace(/(?<=^|\.)\*(?=\.|$)/g, () => `{{wildcard(${(wildcards += 1)})}}`);
  return {
    name: later,
    opt_start_time: created,
    subject_transforms: [{ src: `${duePrefix}.${pattern}`, dest }],
  };
}

function tooOld(server: string): JetStreamApiError {
  return configurationError(
    `${server} keeps no event for later`,
    `upgrade it to ${oldestServer.join('.')} or later, or have the handler throw RetryLaterException until the time has come`,
  );
}

/** What the server takes for a time to live; it counts whole seconds. */
export function formatTtl(ttlMs: number): string {
  return `${Math.ceil(ttlMs / 1_000)}s`;
}
