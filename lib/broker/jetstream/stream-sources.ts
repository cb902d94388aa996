import { covers } from '../../core/options/subject-patterns.js';
import type { Consumer } from './consumer.js';
import type { StoredMessage } from './message-log.js';
import { RequestError } from './request-error.js';
import type { SourceConfig, StreamConfig } from './stream-config.js';
import { SubjectTransform } from './subject-transform.js';

/** A stream's sources or mirror, and its position in each. */
export class StreamSources {
  private sources: readonly Source[] = [];
  /** The stream rejected a message at the last copy. As on a real server, its source stays at that message. */
  isBlocked = false;

  constructor(
    private readonly findStream: (name: string) => CopiedStream | undefined,
    /** Stores a message under its transformed subject. */
    private readonly store: (message: StoredMessage, subject: string, source: SourceConfig) => void,
  ) {}

  /**
   * An unchanged source keeps its position.
   * @throws RequestError
   */
  configure({ mirror, sources = [] }: Pick<StreamConfig, 'mirror' | 'sources'>): void {
    const before = this.sources;
    this.sources = (mirror === undefined ? sources : [mirror]).map((config) => {
      const known = before.find((one) => JSON.stringify(one.config) === JSON.stringify(config));
      return known ?? { config, map: createSubjectMapper(config), from: undefined, nextSequence: 0 };
    });
  }

  /** Copies new messages. Returns whether there were any. */
  copy(): boolean {
    this.isBlocked = false;
    let isNew = false;
    for (const source of this.sources) isNew = this.copyFrom(source) || isNew;
    return isNew;
  }

  private copyFrom(source: Source): boolean {
    const { config, map } = source;
    const origin = this.findStream(config.name);
    if (origin === undefined) return false;
    let isNew = false;
    const offer = (message: StoredMessage): boolean => {
      const subject = map(message.subject);
      if (subject === undefined) return true;
      try {
        this.store(message, subject, config);
      } catch (error) {
        if (!(error instanceof RequestError)) throw error;
        this.isBlocked = true;
        return false;
      }
      isNew = true;
      return true;
    };
    if (config.consumer !== undefined) {
      origin.consumers.get(config.consumer.name)?.feed(offer);
      return isNew;
    }
    if (source.from !== origin) {
      source.from = origin;
      source.nextSequence = getStartSequence(config, origin);
    }
    for (const message of origin.messagesFrom(source.nextSequence)) {
      if (!offer(message)) break;
      source.nextSequence = message.sequence + 1;
    }
    return isNew;
  }
}

interface CopiedStream {
  readonly consumers: ReadonlyMap<string, Pick<Consumer, 'feed'>>;
  messagesFrom(sequence: number): Iterable<StoredMessage>;
  firstSince(ms: number): number;
}

interface Source {
  readonly config: SourceConfig;
  /** Returns the transformed subject, or `undefined` if the message is filtered out. */
  readonly map: (subject: string) => string | undefined;
  /** The origin at the last copy. If the stream was recreated, copying restarts at its first message. */
  from: CopiedStream | undefined;
  nextSequence: number;
}

export function invalidTransform(reason: string): RequestError {
  return new RequestError(400, 10_146, `source transform: ${reason}`);
}

function createSubjectMapper(config: SourceConfig): Source['map'] {
  const { filter_subject: filter = '>', subject_transforms: given = [] } = config;
  if (given.length === 0) return (subject) => (covers(filter, subject) ? subject : undefined);
  const transforms = given.map((one) => new SubjectTransform(one, invalidTransform));
  return (subject) => {
    for (const transform of transforms) {
      const mapped = transform.apply(subject);
      if (mapped !== undefined) return mapped;
    }
    return undefined;
  };
}

function getStartSequence(
  { opt_start_seq: sequence, opt_start_time: time }: SourceConfig,
  origin: CopiedStream,
): number {
  if (sequence !== undefined) return sequence;
  if (time === undefined) return 0;
  return origin.firstSince(Date.parse(time));
}
