import type { RetryRecord } from '../../core/driver/waiting-stream.js';
import { AdminError } from '../../core/errors/admin.js';
import { nearestName } from '../../core/errors/nearest-name.js';
import { covers } from '../../core/options/subject-patterns.js';
import { getServiceName } from '../../core/reports/channel-info.js';
import { formatCount } from '../../core/util/format.js';
import type * as Api from '../api/retries.js';
import * as is from '../shared/arguments.js';
import { currentUser } from '../shared/context.js';
import type { AdminContext } from '../shared/context.js';
import { Deadline } from '../shared/deadline.js';
import { describeBrokerFailure, Failures, isBrokerFailure } from '../shared/failures.js';
import { readChannels } from '../shared/session.js';

export class Retries implements Api.StanAdminRetries {
  constructor(private readonly context: AdminContext) {}

  async list(query: Api.RetryQuery = {}): Promise<Api.RetryPage> {
    is.assertArguments('retries.list', query, { ...filterRules, service: name, limit: is.paging.limit, cursor });
    const { session, limits } = this.context;
    if (!session.isJetStream) return { items: [], unavailable: [] };
    const { limit = is.defaultLimit } = query;
    const [, afterRevision = '0', fromService = ''] = cursorFormat.exec(query.cursor ?? '') ?? [];
    const { driver } = await session.connect();
    const failures = new Failures();
    const deadline = new Deadline(limits.timeMs);
    const items: Api.RetryItem[] = [];
    /** Resolves with the cursor if it stops before the end. */
    const read = async (service: string): Promise<string | undefined> => {
      const start = service === fromService ? Number(afterRevision) : 0;
      let after = start;
      for await (const { revision, record } of driver.getWaitingStream?.(service).list(start, toFilter(query)) ?? []) {
        const isFull = record !== undefined && items.length === limit;
        if (isFull || (after > start && deadline.isOver)) return `${after}:${service}`;
        if (record !== undefined) items.push(toItem(service, record));
        after = revision;
      }
      return undefined;
    };
    for (const service of query.service === undefined ? await this.listServices(failures) : [query.service]) {
      if (service < fromService) continue;
      const next = await failures.attempt('broker', `the retries of "${service}"`, () => read(service));
      if (next !== undefined) return { items, next, unavailable: failures.list };
    }
    return { items, unavailable: failures.list };
  }

  async retry(request: Api.RetryRequest): Promise<Api.RetryActionResult> {
    is.assertRequest('retries.retry', request, requestRules);
    return this.redeliver(request, undefined);
  }

  async deadLetter(request: Parameters<Api.StanAdminRetries['deadLetter']>[0]): Promise<Api.RetryActionResult> {
    is.assertRequest('retries.deadLetter', request, { ...requestRules, by: name });
    return this.redeliver(request, (request.by ?? currentUser()).slice(0, maxUserLength));
  }

  private async redeliver(request: Api.RetryRequest, deadLetterBy: string | undefined): Promise<Api.RetryActionResult> {
    const stream = (await this.context.session.connect()).driver.getWaitingStream?.(request.service);
    if (stream === undefined)
      throw new AdminError('STAN_REJECTED', 'NATS Streaming keeps no retry records; they need JetStream');
    const counts = { done: 0, due: 0, kept: 0 };
    try {
      for await (const stored of stream.list(0, toFilter(request))) {
        if (stored.record === undefined) continue;
        if (deadLetterBy !== undefined && !stored.record.canDeadLetter) counts.kept += 1;
        else counts[(await stream.redeliver(stored, deadLetterBy)) ? 'done' : 'due'] += 1;
      }
    } catch (cause) {
      if (!isBrokerFailure(cause)) throw cause;
      const message = `stopped after ${formatCount(counts.done, 'event')}: ${describeBrokerFailure(cause)}`;
      throw new AdminError('STAN_UNAVAILABLE', message, { cause });
    }
    const { done, due, kept } = counts;
    const warnings = [
      ...(due > 0 ? [`skipped ${formatCount(due, 'event')} that may be running, being due or overdue`] : []),
      ...(kept > 0 ? [`skipped ${formatCount(kept, 'event')} of a handler without the option deadLetter`] : []),
    ];
    return { done, remaining: 0, ...(done + due + kept === 0 ? await this.explainNoMatch(request) : { warnings }) };
  }

  private async explainNoMatch({
    service,
  }: Api.RetryRequest): Promise<Pick<Api.RetryActionResult, 'warnings' | 'isServiceUnknown'>> {
    const noMatch = `no waiting event of "${service}" matches`;
    // The actions do not require the permission to list streams and consumers.
    const failures = new Failures();
    const services = await failures.attempt('broker', 'the services', () => this.listServices(failures));
    if (services === undefined || failures.list.length > 0 || services.includes(service))
      return { warnings: [noMatch] };
    const nearest = nearestName(service, services);
    const hint = nearest === undefined ? '"nestjs-stan lag" lists the services' : `did you mean "${nearest}"?`;
    return { warnings: [`${noMatch}: there is no such service; ${hint}`], isServiceUnknown: true };
  }

  private async listServices(failures: Failures): Promise<string[]> {
    const channels = await readChannels(await this.context.session.channels(), failures.onUnavailable);
    const groups = channels.flatMap(({ subscriptions }) => subscriptions.filter(({ queueGroup }) => queueGroup));
    return [...new Set(groups.map(getServiceName))].sort();
  }
}

const maxUserLength = 200;

/** The last revision that was read, and its service. */
const cursorFormat = /^(\d{1,15}):(.+)$/s;
const cursor: is.Rule = {
  ...is.paging.cursor,
  accepts: (value) => is.text.accepts(value) && cursorFormat.test(value as string),
};
const name: is.Rule = { expected: 'a name, not empty', accepts: (value) => is.text.accepts(value) && value !== '' };
const filterRules = { subject: is.pattern, key: is.text, keys: is.listOf(is.text), sequences: is.listOf(is.sequence) };
const requestRules = { ...filterRules, service: is.required(name) };

function toFilter({ subject = '>', key, keys, sequences }: Api.RetryQuery): (record: RetryRecord) => boolean {
  const selected = sequences === undefined ? undefined : new Set(sequences);
  return (record) =>
    covers(subject, record.subject) &&
    record.key === (key ?? record.key) &&
    keys?.some((one) => one === record.key) !== false &&
    selected?.has(record.sequence) !== false;
}

function toItem(service: string, record: RetryRecord): Api.RetryItem {
  const { subject, sequence, key, failures, error, since, retryAt, deadLetterBy } = record;
  return {
    service,
    subject,
    sequence,
    key,
    failures,
    error,
    since: new Date(since).toISOString(),
    retryAt: new Date(retryAt).toISOString(),
    ...(deadLetterBy !== undefined && { deadLetterBy }),
  };
}
