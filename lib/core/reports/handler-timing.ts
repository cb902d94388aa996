/**
 * The options that decide when a handler runs. Each is present only if it is set.
 * @publicApi
 */
export interface HandlerTiming {
  /** The schedule of a `@StanCron` handler. */
  readonly cron?: CronInfo;
  readonly backoffMs?: readonly number[];
  /** The name of its limiter. */
  readonly rateLimit?: string;
  /** The rate of `rateLimit: { perSecond }`. */
  readonly perSecond?: number;
}

/**
 * The schedule of a `@StanCron` handler.
 * @publicApi
 */
export interface CronInfo {
  readonly expression: string;
  readonly timeZone: string;
  /** ISO 8601, in UTC. */
  readonly nextDueAt: string;
  /** Set if the job has that option. */
  readonly noOverlap?: true;
}

/** Copies the valid fields of what an instance has reported. Any client can send such a reply. */
export function parseHandlerTiming(value: unknown): HandlerTiming {
  const { cron, backoffMs, rateLimit, perSecond } = (value ?? {}) as Record<string, unknown>;
  const { expression, timeZone, nextDueAt, noOverlap } = (cron ?? {}) as Record<string, unknown>;
  const isDelays = Array.isArray(backoffMs) && backoffMs.length <= 100 && backoffMs.every(Number.isSafeInteger);
  return {
    ...(isText(expression) &&
      isText(timeZone) &&
      isText(nextDueAt) && { cron: { expression, timeZone, nextDueAt, ...(noOverlap === true && { noOverlap }) } }),
    ...(isDelays && { backoffMs: backoffMs as number[] }),
    ...(isText(rateLimit) && { rateLimit }),
    ...(typeof perSecond === 'number' && { perSecond }),
  };
}

/** The schedules in the replies of running instances. */
export function listReportedSchedules(
  instances: readonly {
    readonly timings?: readonly Readonly<Record<'service' | 'subject' | 'timing', unknown>>[] | undefined;
  }[],
): (CronInfo & { readonly service: string; readonly subject: string })[] {
  return instances
    .flatMap(({ timings = [] }) => timings)
    .flatMap(({ service, subject, timing }) => {
      const { cron } = parseHandlerTiming(timing);
      return cron !== undefined && isText(service) && isText(subject) ? { ...cron, service, subject } : [];
    });
}

function isText(value: unknown): value is string {
  return typeof value === 'string' && value.length <= 500;
}
