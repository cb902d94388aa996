import { covers } from '../nats/subject.js';
import type { StoredMessage } from './message-log.js';
import { RequestError } from './request-error.js';
import type { SourceConfig, StreamConfig } from './stream-config.js';
import { SubjectTransform } from './subject-transform.js';

/** The streams that one copies from, and how far it has copied each. */
export class StreamSources {
  private sources: readonly Source[] = [];

  constructor(
    private readonly findStream: (name: string) => CopiedStream | undefined,
    /** Takes a message under its subject here. */
    private readonly store: (message: StoredMessage, subject: string, source: SourceConfig) => void,
  ) {}

  /**
   * A source that stays as it was goes on where it is.
   * @throws RequestError
   */
  configure({ mirror, sources = [] }: Pick<StreamConfig, 'mirror' | 'sources'>): void {
    const before = this.sources;
    this.sources = (mirror === undefined ? sources : [mirror]).map((config) => {
      const known = before.find((one) => JSON.stringify(one.config) === JSON.stringify(config));
      return known ?? { config, map: createSubjectMapper(config), from: undefined, nextSequence: 0 };
    });
  }

  /** Copies what is new there. Returns whether there was anything. */
  copy(): boolean {
    let isNew = false;
    for (const source of this.sources) isNew = this.copyFrom(source) || isNew;
    return isNew;
  }

  private copyFrom(source: Source): boolean {
    const { config, map } = source;
    const origin = this.findStream(config.name);
    if (origin === undefined) return false;
    if (source.from !== origin) {
      source.from = origin;
      source.nextSequence = getStartSequence(config, origin);
    }
    let isNew = false;
    for (const message of origin.messagesFrom(source.nextSequence)) {
      source.nextSequence = message.sequence + 1;
      const subject = map(message.subject);
      if (subject === undefined) continue;
      this.store(message, subject, config);
      isNew = true;
    }
    return isNew;
  }
}

/** What a copy needs of the stream that it is made of. */
interface CopiedStream {
  messagesFrom(sequence: number): Iterable<StoredMessage>;
  firstSince(ms: number): number;
}

interface Source {
  readonly config: SourceConfig;
  /** To a subject of the stream that copies, or `undefined` for an event that is not copied. */
  readonly map: (subject: string) => string | undefined;
  /** The stream that was copied from last. If another one has its name now, the copy begins with the first message. */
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
