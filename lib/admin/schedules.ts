import { encodeManualRun, isScheduledEvent } from '../core/cron/cron-event.js';
import { parseSchedules } from '../core/cron/stored-schedules.js';
import type { StoredSchedule } from '../core/cron/stored-schedules.js';
import { AdminError } from '../core/errors/admin.js';
import { getSchedulesSubject } from '../core/options/service.js';
import { subjectProblem } from '../core/options/subscription.js';
import { getServiceName, ownSubscriptions } from '../core/reports/channel-info.js';
import type { ChannelInfo } from '../core/reports/channel-info.js';
import { listReportedSchedules } from '../core/reports/handler-timing.js';
import { inParallel } from '../core/util/in-parallel.js';
import type * as Api from './api/schedules.js';
import type { DeadLetterIndexes } from './dead-letters/dead-letter-index.js';
import { EventTracer } from './events/event-tracer.js';
import type { TraceSetup } from './events/event-tracer.js';
import * as is from './shared/arguments.js';
import { readConcurrency, readLast } from './shared/channel-reader.js';
import type { StoredMessage } from './shared/channel-reader.js';
import type { AdminContext } from './shared/context.js';
import { Deadline } from './shared/deadline.js';
import { Failures } from './shared/failures.js';
import { ignoreUnavailable, readChannels, requireChannel } from './shared/session.js';

export class Schedules implements Api.StanAdminSchedules {
  constructor(
    private readonly context: AdminContext,
    private readonly indexes: DeadLetterIndexes,
  ) {}

  async list(query: Api.ScheduleQuery = {}): Promise<Api.SchedulePage> {
    is.assertArguments('schedules.list', query, { ...is.paging, service: is.text, subject: is.subject });
    const failures = new Failures();
    const deadline = new Deadline(this.context.limits.timeMs);
    const channels = await readChannels(await this.context.session.channels(), failures.onUnavailable);
    // The tracer has to find out for itself that a dead-letter queue may be missing.
    const listed = failures.list.length === 0 && { channels };
    const selected = channels.filter(({ subject }) => subject === (query.subject ?? subject));
    const page = is.slicePage(await this.findJobs(selected, query.service, failures), query);
    const items = await inParallel(page.items, readConcurrency, async ({ channel, item }) => {
      const read = (): Promise<Api.ScheduleRun | undefined> =>
        this.readLastRun(channel, item, { ...listed, failures, deadline });
      return { ...item, lastRun: await failures.attempt('broker', channel.subject, read) };
    });
    return { ...page, items, unavailable: failures.list };
  }

  async run(request: Api.ScheduleRunRequest): Promise<Api.ScheduleRunResult> {
    const rules = { subject: is.required(is.subject), service: is.text };
    is.assertRequest('schedules.run', request, rules);
    const { subject, service } = request;
    const { session } = this.context;
    const source = await session.channels();
    const failures = new Failures();
    const [job] = await this.findJobs([await requireChannel(source, subject)], service, failures);
    if (job === undefined) {
      failures.throwIfAny();
      const where = service === undefined ? '' : ` in "${service}"`;
      throw new AdminError(
        'STAN_NOT_FOUND',
        `"${subject}" has no schedule${where}; "nestjs-stan schedules list" shows them`,
      );
    }
    const { item } = job;
    // Read again, since waiting for the instances has taken a second.
    const channel = await requireChannel(source, subject);
    const own = ownSubscriptions(channel, item.service);
    if (item.noOverlap && own.some(({ total }) => total > 0))
      throw new AdminError('STAN_REJECTED', `"${subject}" has noOverlap, and its previous run has not ended`);
    const dueAt = new Date().toISOString();
    const { data, headerText } = encodeManualRun(subject, item, dueAt, await this.readLast(channel));
    await (await session.connect()).publish(subject, data, headerText);
    const isWaiting = own.every(({ isOffline, pausedUntil }) => isOffline || pausedUntil !== undefined);
    const warnings = isWaiting ? [`"${item.service}" is stopped or has paused "${subject}", so the run waits`] : [];
    return { done: 1, remaining: 0, warnings, dueAt };
  }

  /** A job counts while its durable exists. Instances of earlier releases report their schedules, but store none. */
  private async findJobs(
    channels: readonly ChannelInfo[],
    only: string | undefined,
    failures: Failures,
  ): Promise<Job[]> {
    const services = [...new Set(channels.flatMap(({ subscriptions }) => subscriptions.map(getServiceName)))]
      .filter((service) => service === (only ?? service))
      .sort();
    const [{ instances }, stored] = await Promise.all([
      this.context.instances.query(),
      inParallel(services, readConcurrency, (service) =>
        failures.attempt('broker', getSchedulesSubject(service), () => this.readStored(service)),
      ),
    ]);
    const reported = listReportedSchedules(instances);
    return services.flatMap((service, index) =>
      channels.flatMap((channel): Job[] => {
        const { subject } = channel;
        const own = ownSubscriptions(channel, service);
        if (own.length === 0) return [];
        const record = stored[index]?.find((one) => one.subject === subject);
        const running = reported.find((one) => one.subject === subject && one.service === service);
        const schedule = running ?? record;
        if (schedule === undefined) return [];
        // An instance that may not publish to `_INBOX.>` runs its jobs, but cannot reply.
        const hasReplied = instances.some((instance) => instance.services.includes(service));
        const presumed = !hasReplied && own.some(({ isOffline }) => !isOffline) ? 'active' : 'stopped';
        const unreported = record?.isOff === true ? 'off' : presumed;
        const item: Api.ScheduleItem = {
          service,
          subject,
          expression: schedule.expression,
          timeZone: schedule.timeZone,
          noOverlap: record?.noOverlap === true,
          state: running === undefined ? unreported : 'active',
          nextDueAt: running?.nextDueAt,
        };
        return [{ channel, item }];
      }),
    );
  }

  private async readStored(service: string): Promise<StoredSchedule[]> {
    const subject = getSchedulesSubject(service);
    if (subjectProblem(subject) !== undefined) return [];
    const channel = await (await this.context.session.channels()).channel(subject, ignoreUnavailable);
    const last = channel === undefined ? undefined : await this.readLast(channel);
    return last === undefined ? [] : parseSchedules(last.data);
  }

  private async readLastRun(
    listed: ChannelInfo,
    { service, subject }: Api.ScheduleItem,
    setup: Omit<TraceSetup, 'channel'>,
  ): Promise<Api.ScheduleRun | undefined> {
    const last = await this.readLast(listed);
    if (last === undefined) return undefined;
    // The positions must not be older than the event.
    const channel = await requireChannel(await this.context.session.channels(), subject, ignoreUnavailable);
    const [event] = await new EventTracer(this.context, this.indexes, { ...setup, channel }).trace([last]);
    const { state = 'not-sent', failure } =
      event?.services.find((one) => one.service === service && one.pattern === undefined) ?? {};
    const deadLetter = event?.deadLetters.findLast((one) => one.service === service);
    const error = state === 'dead-lettered' ? deadLetter?.error.message : failure?.error;
    const { sequence, storedAt } = last;
    return { sequence, storedAt: storedAt.toISOString(), isManual: !isScheduledEvent(last), state, error };
  }

  /** Reading an empty channel would wait for a timeout. */
  private async readLast({ subject, events }: ChannelInfo): Promise<StoredMessage | undefined> {
    return events === 0 ? undefined : readLast((await this.context.session.connect()).driver, subject);
  }
}

interface Job {
  readonly channel: ChannelInfo;
  readonly item: Api.ScheduleItem;
}
