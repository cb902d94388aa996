import type { LoggerService } from '@nestjs/common';

import type {
  AckWaitNearEvent,
  DeliveryEvent,
  DeliverySkippedEvent,
  HandlerErrorEvent,
} from '../../core/delivery/delivery-event.js';
import type { BrokerDescription, DriverEvent } from '../../core/driver/driver.js';
import { describeCauses } from '../../core/errors/cause-chain.js';
import { describeError, isError } from '../../core/errors/describe.js';
import { printableStack } from '../../core/errors/printable.js';
import { describeFirstVersion } from '../../core/exactly-once/gated-handler.js';
import type { ParkingEvent } from '../../core/exactly-once/gated-handler.js';
import { lossRemedy } from '../../core/reports/lost-events.js';
import type { EventsLostEvent, LossKind, LossOwner, LostRange } from '../../core/reports/lost-events.js';
import { formatCount } from '../../core/util/format.js';
import { isRetryLater } from '../handlers/exceptions.js';
import { logLine } from '../log/log.js';
import type { Line, LogFields, SafeLogger } from '../log/log.js';

/**
 * Logs a connection event as one line with fields. If attempts keep failing for the same reason, only the 1st, 2nd,
 * 4th, 8th … is logged.
 */
export function logConnectionEvent(
  logger: SafeLogger,
  event: DriverEvent,
  clientId: string,
  broker: BrokerDescription | undefined,
): void {
  const line = toConnectionLine(event, broker);
  if (line !== undefined) logLine(logger, { ...line, fields: { clientId, event: event.type, ...line.fields } });
}

type ConnectionLine = Pick<Line, 'level' | 'text'> & { readonly fields?: LogFields };

function toConnectionLine(event: DriverEvent, broker: BrokerDescription | undefined): ConnectionLine | undefined {
  switch (event.type) {
    case 'status':
      return undefined;
    case 'transportRestored':
      return { level: 'log', text: 'connected to the server again' };
    case 'connectAttemptFailed':
      return toAttemptLine('connect attempt', event);
    case 'subscribeAttemptFailed':
      return toAttemptLine(`subscribing to "${event.subject}", attempt`, event);
    case 'transportLost':
      return {
        level: 'warn',
        text: `connection to the server lost${broker === undefined ? '' : `; ${broker.afterTransportLost}`}`,
      };
    case 'serverSilent':
      return {
        level: 'warn',
        text: 'the server does not respond, although NATS is connected; waiting until it does',
      };
    case 'serverAnswered': {
      const text = `the server responds again after ${event.silentMs} ms`;
      return { level: 'log', text, fields: { downMs: event.silentMs } };
    }
    case 'sessionLost':
    case 'warning':
      return { level: 'warn', text: event.error.message, fields: { code: event.error.code } };
    case 'sessionRestored': {
      const text =
        `session restored after ${event.downMs} ms and ${formatCount(event.attempts, 'attempt')}` +
        (event.serverChanged ? '; the server may have restarted' : '');
      return { level: 'log', text, fields: { downMs: event.downMs, attempt: event.attempts } };
    }
    case 'gaveUp': {
      const text = `no further attempt to connect: ${event.error.message}`;
      return { level: 'error', text, fields: { code: event.error.code } };
    }
  }
}

type AttemptFailed = Extract<DriverEvent, { type: 'connectAttemptFailed' | 'subscribeAttemptFailed' }>;

function toAttemptLine(what: string, event: AttemptFailed): ConnectionLine | undefined {
  const { attempt, retryInMs, error, isRepeated = false } = event;
  if (isRepeated && !isPowerOfTwo(attempt)) return undefined;
  const text = `${what} ${attempt} failed: ${error.message}; next in ${retryInMs} ms`;
  const subject = 'subject' in event ? event.subject : undefined;
  return { level: 'warn', text, fields: { subject, attempt, retryInMs, code: error.code } };
}

/** Logs a delivery event as one line. If an event keeps failing, only its 1st, 2nd, 4th, 8th … delivery is logged. */
export function logDeliveryEvent(logger: SafeLogger, event: DeliveryEvent): void {
  const line = toDeliveryLine(event);
  if (line !== undefined) logLine(logger, { ...line, fields: toLogFields(event) });
}

function toLogFields(event: DeliveryEvent): LogFields {
  const { subject, sequence, handler, traceId } = event;
  return { subject, sequence, handler, delivery: 'deliveries' in event ? event.deliveries : undefined, traceId };
}

function toDeliveryLine(event: DeliveryEvent): Omit<Line, 'fields'> | undefined {
  const prefix = `${event.handler}: event ${event.sequence} of "${event.subject}"`;
  switch (event.type) {
    case 'handled':
      return undefined;
    case 'handlerError':
      if (event.interruptedBy !== undefined) return toInterruptedLine(event, prefix);
      return shouldLogFailure(event) ? toFailureLine(event, prefix) : undefined;
    case 'undecodable': {
      const text = `${event.handler}: ${(event.error as Error).message} (policy: ${event.policy})`;
      return isPowerOfTwo(event.deliveries) ? { level: 'error', text } : undefined;
    }
    case 'deadLettered': {
      const went = `went to "${event.deadLetterSubject}" after ${formatCount(event.deliveries, 'delivery', 'deliveries')}`;
      return { level: 'warn', text: `${prefix} ${went}: ${errorText(event.error)}` };
    }
    case 'deadLetterFailed':
      return { level: 'error', text: event.error.message };
    case 'ackWaitNear':
      return {
        level: 'warn',
        text: `${prefix} ${event.orderAtRisk === true ? describeOrderAtRisk(event) : describeNearAckWait(event)}`,
      };
    case 'deliverySkipped':
      return toSkippedLine(event, prefix);
  }
}

function describeNearAckWait({ tookMs, ackWaitMs, cause }: AckWaitNearEvent): string {
  const time = `${tookMs} ms of an ack wait of ${ackWaitMs} ms; after that the server redelivers`;
  if (cause === 'noContact')
    return `had no contact with the server for ${time}: check the connection, and whether the event loop was blocked`;
  const advice =
    cause === 'fixedAckWait'
      ? 'raise ackWaitMs if events wait in the queue, pass context.signal to slow calls'
      : 'set timeoutMs for a long job';
  return `took ${time}: ${advice}, or make the handler faster`;
}

function describeOrderAtRisk({ tookMs, ackWaitMs }: AckWaitNearEvent): string {
  return (
    `ended ${tookMs} ms after its last contact with the server, with an ack wait of ${ackWaitMs} ms: another instance may ` +
    'have run concurrently; raise ackWaitMs above such pauses, or add version'
  );
}

function toSkippedLine(
  { reason, deliveries, error, counted }: DeliverySkippedEvent,
  prefix: string,
): Omit<Line, 'fields'> | undefined {
  if (counted !== undefined) {
    const which = `version ${counted.version} of ${counted.stream} ${JSON.stringify(counted.key)}`;
    return { level: 'debug', text: `${prefix} not started: ${which} was already applied` };
  }
  if (reason !== 'givenUp') return { level: 'debug', text: `${prefix} not started: ${reason}` };
  if (!isPowerOfTwo(deliveries)) return undefined;
  const stays = 'is not retried by this process and stays pending on the server';
  return { level: 'warn', text: `${prefix} ${stays} (delivery ${deliveries}): ${errorText(error)}` };
}

function toInterruptedLine({ interruptedBy, next, error }: HandlerErrorEvent, prefix: string): Omit<Line, 'fields'> {
  const cause = interruptedBy === 'shutdown' ? 'by the shutdown' : "at an operator's request";
  return { level: 'warn', text: `${prefix} was aborted ${cause} (${nextStepTexts[next]}): ${errorText(error)}` };
}

/** A `RetryLaterException` is not a failure, so it is logged as a warning without a stack. */
function toFailureLine(event: HandlerErrorEvent, prefix: string): Omit<Line, 'fields'> {
  const { error } = event;
  const text = `${prefix} ${describeFailure(event)}: ${errorText(error)}${isGuardRejection(error) ? guardAdvice : ''}`;
  if (isRetryLater(error)) return { level: 'warn', text };
  return { level: 'error', text, stack: getPrintableStack(error), errorMessage: describeError(error).message };
}

/** Nest throws this text if a guard returns false (@nestjs/core, guards/constants). */
function isGuardRejection(error: unknown): boolean {
  return isError(error) && describeError(error).message === 'Forbidden resource';
}

const guardAdvice =
  "; a guard rejected it: global guards also run for events, so an HTTP guard must return true if context.getType() is not 'http'";

const nextStepTexts: Readonly<Record<HandlerErrorEvent['next'], string>> = {
  retry: 'retrying in this process',
  redelivery: 'left for redelivery',
  deadLetter: 'sending it to the dead-letter subject',
  givenUp: 'not retried by this process; it stays pending on the server',
  parked: 'it stays parked and will be retried',
  lost: 'it was already acked, so it will not be redelivered',
};

function describeFailure({ deliveries, tries, next, retryInMs, maxDeliveries }: HandlerErrorEvent): string {
  const limit = maxDeliveries === undefined ? '' : ` of ${maxDeliveries}`;
  const after = retryInMs === undefined ? nextStepTexts[next] : `retrying in ${formatDelay(retryInMs)}`;
  return `failed (delivery ${deliveries}${limit}, try ${tries}); ${after}`;
}

/** `90_000` -> `1m30s`, as NATS writes durations. */
function formatDelay(ms: number): string {
  const parts = { h: Math.floor(ms / 3_600_000), m: Math.floor(ms / 60_000) % 60, s: (ms % 60_000) / 1_000 };
  return (
    Object.entries(parts).reduce((text, [unit, count]) => (count > 0 ? text + String(count) + unit : text), '') || '0s'
  );
}

function shouldLogFailure({ deliveries, tries, next, isRepeated, retryInMs }: HandlerErrorEvent): boolean {
  if (isRepeated === true) return false;
  if (next === 'retry') return tries === 1 && isPowerOfTwo(deliveries);
  return next !== 'redelivery' || retryInMs !== undefined || isPowerOfTwo(deliveries);
}

function isPowerOfTwo(count: number): boolean {
  return (count & (count - 1)) === 0;
}

function errorText(error: unknown): string {
  const { name, message } = describeError(error);
  return [isError(error) ? `${name}: ${message}` : message, ...describeCauses(error)].join('; caused by ');
}

function getPrintableStack(error: unknown): string | undefined {
  if (!isError(error)) return undefined;
  const { stack } = describeError(error);
  return stack === undefined ? undefined : printableStack(stack);
}

/** Logs parking and unparking at debug level, and a version gap that stays open as a warning. */
export function logParkingEvent(logger: LoggerService, event: ParkingEvent): void {
  if (event.type === 'gapOpen') {
    const { consumer, stream, key, expected, parked, since, isFirst } = event;
    logger.warn(
      `${consumer}: version ${expected} of ${stream} ${JSON.stringify(key)} is missing; ` +
        `${parked} parked events have waited for it since ${since.toISOString()}: ` +
        (isFirst === true ? describeFirstVersion(expected) : '') +
        'unless it is waiting for a retry ("nestjs-stan retries list") or in a backlog ("nestjs-stan lag"), ' +
        'replay its dead letter, or skip it with StanParked.skip()',
    );
    return;
  }
  const { handler, sequence, subject, stream, key, version } = event;
  const what = `event ${sequence} of "${subject}" (version ${version} of ${stream} ${JSON.stringify(key)})`;
  const outcome =
    event.type === 'parked'
      ? 'is parked until the previous version is applied'
      : `was parked, and ${event.outcome === 'counted' ? 'has now been applied' : 'is now dropped as stale'}`;
  logger.debug?.(`${handler}: ${what} ${outcome}`);
}

/** Unlike a loss, this changes neither health nor metrics: the events may have been removed on purpose. */
export function logEventsRemoved(logger: SafeLogger, owner: LossOwner, { from, to }: LostRange): void {
  const { subject, queueGroup, durableName } = owner;
  const range = from === to ? `sequence ${from}` : `sequences ${from}-${to}`;
  logger.warn(
    `up to ${formatCount(to - from + 1, 'event')} of ${subject} (${range}) had been removed before ` +
      `${queueGroup ?? durableName ?? 'this service'} could read them; unless they had a TTL or were deleted on purpose, ` +
      'check max_msgs, max_bytes and max_age of the stream',
  );
}

/** Logs the range of events that a service will never handle. */
export function logEventsLost(logger: SafeLogger, event: EventsLostEvent, kind: LossKind): void {
  const { subject, queueGroup, durableName, from, to, count } = event;
  const service = queueGroup ?? durableName ?? 'this service';
  const range = from === to ? String(from) : `${from}-${to}`;
  const which = count > to - from ? range : `at least ${count} of the events ${range}`;
  const when = kind === 'unsent' ? 'before they were read' : 'while they waited for a redelivery';
  logLine(logger, {
    level: 'error',
    text: `${service} missed ${which} of ${subject}: the limits of the channel dropped them ${when}; ${lossRemedy}`,
    fields: { event: 'eventsLost', subject, sequence: from },
  });
}
