import { covers } from '../../../core/options/subject-patterns.js';
import { systemClock } from '../../../core/util/clock.js';
import { isForbidden, JetStreamApiError } from '../connection/jetstream-api.js';
import type { JetStreamApi, StreamInfo } from '../connection/jetstream-api.js';
import { checkDelivery, toNoStreamError } from './check-delivery.js';
import { DueSources } from './due-sources.js';
import type { DueSource } from './due-sources.js';
import { toEventSubject } from '../streams/delayed-subjects.js';
import { assertCapacity, findScheduleStream } from './schedule-stream.js';

/** `undelivered`: events do not reach their stream. `unprotected`: a failure could lose some. `full`: new ones are rejected. */
export interface DelayedEventsProblem {
  readonly kind: 'undelivered' | 'unprotected' | 'full';
  readonly subject?: string;
  readonly error: JetStreamApiError;
}

/** The audit of a service, for all subjects and without repairs. Finds nothing if the user may not read the schedule stream. */
export async function inspectDelayedEvents(api: JetStreamApi, version: string): Promise<DelayedEventsProblem[]> {
  try {
    const later = await findScheduleStream(api);
    return later === undefined ? [] : await inspect(api, later, version);
  } catch (error) {
    // A stream that is down is a finding of its own.
    if (isForbidden(error) || (error instanceof JetStreamApiError && error.isTransient)) return [];
    throw error;
  }
}

async function inspect(api: JetStreamApi, later: StreamInfo, version: string): Promise<DelayedEventsProblem[]> {
  const problems: DelayedEventsProblem[] = [];
  const readOnly = { mayUpdateStreams: false, mayCreateConsumers: false };
  const sources = new DueSources(api, { ...readOnly, clock: systemClock, timeoutMs: 0, version: () => version });
  const { patterns, orphan } = await findPatternsInUse(api, later);
  if (orphan !== undefined)
    problems.push({ kind: 'undelivered', subject: orphan, error: toNoStreamError(later, orphan) });
  for (const subject of patterns) {
    let warning: JetStreamApiError | undefined;
    const getSource = async (target: StreamInfo, eventSubject: string): Promise<DueSource> => {
      const source = await sources.ensure(later, target, eventSubject);
      warning ??= source.warning;
      return source;
    };
    try {
      await checkDelivery({ api, later, version, getSource }, subject);
      if (warning !== undefined) problems.push({ kind: 'unprotected', subject, error: warning });
    } catch (error) {
      if (!(error instanceof JetStreamApiError) || isForbidden(error)) throw error;
      problems.push({ kind: 'undelivered', subject, error });
    }
  }
  try {
    assertCapacity(later);
  } catch (error) {
    problems.push({ kind: 'full', error: error as JetStreamApiError });
  }
  return problems;
}

/** The stream subjects that have delayed events, and one subject with delayed events that no stream has. */
async function findPatternsInUse(
  api: JetStreamApi,
  later: StreamInfo,
): Promise<{ readonly patterns: ReadonlySet<string>; readonly orphan: string | undefined }> {
  const streamSubjects = new Set<string>();
  let isComplete = true;
  for await (const { items, missing } of api.listStreams()) {
    for (const { config } of items) for (const subject of config.subjects ?? []) streamSubjects.add(subject);
    if (missing.length > 0) isComplete = false;
  }
  const wildcards = [...streamSubjects].filter((subject) => /[*>]/.test(subject));
  const patterns = new Set<string>();
  let orphan: string | undefined;
  for (let offset = 0; ;) {
    type Page = { readonly state: { readonly subjects?: object }; readonly total?: number };
    const { state, total = 0 } = await api.request<Page>(`STREAM.INFO.${later.config.name}`, {
      subjects_filter: '>',
      offset,
    });
    const stored = Object.keys(state.subjects ?? {});
    for (const subject of stored.map(toEventSubject)) {
      const pattern = streamSubjects.has(subject) ? subject : wildcards.find((one) => covers(one, subject));
      if (pattern !== undefined) patterns.add(pattern);
      else if (isComplete) orphan ??= subject;
    }
    offset += stored.length;
    if (stored.length === 0 || offset >= total) return { patterns, orphan };
  }
}
