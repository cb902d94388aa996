import type { Clock } from '../../core/clock.js';
import {
  isFromSubscription,
  originalMessage,
  parseDeadLetter,
  replaySubject,
} from '../../core/delivery/dead-letter.js';
import type { DeadLetter } from '../../core/delivery/dead-letter.js';
import type { Delivery, Origin } from '../../core/delivery/delivery.js';
import type { DriverMessage } from '../../core/driver/driver.js';
import { covers } from '../../core/options/subject-patterns.js';
import { resolveSubscriptionOptions } from '../../core/options/resolve-subscription.js';
import type { ResolvedSubscriptionOptions, StanSubscriptionOptions } from '../../core/options/subscription.js';
import { NonRetriableException } from './exceptions.js';
import type { SubscribableHandler } from './handlers.js';

/**
 * Takes dead letters back for the one handler that gave them up. Other handlers of the event, here and in other
 * services, do not get them. If a letter fails again, it returns to the dead-letter subject as the same letter.
 */
export class ReplayInbox {
  readonly isReplay = true;
  readonly subject: string;
  readonly name: string;
  readonly service: string;
  readonly options: ResolvedSubscriptionOptions;

  constructor(
    private readonly group: ReplayGroup,
    private readonly clock: Clock,
  ) {
    const { service, deadLetterSubject, handlers } = group;
    this.service = service;
    this.subject = replaySubject(deadLetterSubject);
    this.name = `replay on "${this.subject}"`;
    const ackWaitMs = Math.max(...handlers.map((handler) => handler.options.ackWaitMs));
    const deadLetter = { subject: deadLetterSubject };
    this.options = resolveSubscriptionOptions(
      { ...getConsumerOptions(group), ackWaitMs, deadLetter, maxDeliveries: 1, maxInFlight },
      undefined,
      { owner: `replay of "${deadLetterSubject}"` },
    );
  }

  /** Reads a letter. Throws if the bytes are none. */
  decode(bytes: Buffer): DeadLetter {
    const deadLetter = parseDeadLetter(bytes);
    if (deadLetter === undefined) throw new TypeError('not a dead letter');
    return deadLetter;
  }

  /**
   * Gives the event of a letter to its handler. Resolves once the event has left it: with `left` if it is to come again. Other
   * services on the same dead-letter subject get their own copy of each letter, so theirs are done at once.
   */
  replay(deadLetter: DeadLetter, delivery: Delivery, dispatch: Dispatch): Promise<'left' | undefined> | undefined {
    if (deadLetter.service !== this.service) return undefined;
    const ack = (): boolean => {
      delivery.ack();
      return true;
    };
    const message = { ...originalMessage(deadLetter, delivery.message), ack };
    const handler = this.resolveHandler(deadLetter);
    return new Promise((resolve) => {
      dispatch(handler, message, {
        ackWaitLeftMs: () => delivery.arrivedAtMs + this.options.ackWaitMs - this.clock.nowMs(),
        left: (isSettled) => resolve(isSettled ? undefined : 'left'),
      });
    });
  }

  private resolveHandler(deadLetter: DeadLetter): SubscribableHandler {
    const handlers = this.findHandlers(deadLetter);
    const [handler, another] = handlers;
    const whose = `"${deadLetter.handler}" for "${deadLetter.subject}"`;
    if (handler === undefined)
      throw new NonRetriableException(`service "${deadLetter.service}" has no handler ${whose} any more`);
    if (another === undefined) return handler;
    throw new NonRetriableException(
      `service "${deadLetter.service}" has ${handlers.length} handlers ${whose}; give their classes different names, ` +
        'or replay without --handler',
    );
  }

  /**
   * By subject and subscription; if there is none, by name, then by the names that earlier versions gave. A name that tells a
   * handler's place among the others may have shifted since: then the subject's only plain `@EventPattern` is meant.
   */
  private findHandlers(deadLetter: DeadLetter): readonly SubscribableHandler[] {
    const ofSubject = this.group.handlers.filter(({ subject }) => covers(subject, deadLetter.subject));
    const subscribed = ofSubject.filter(({ options }) => isFromSubscription(deadLetter, options));
    const named = ofSubject.filter(({ name }) => name === deadLetter.handler);
    if (subscribed.length > 1) return resolveOverlap(subscribed, deadLetter);
    if (subscribed.length > 0) return subscribed;
    if (named.length > 0) return named;
    const formerly = ofSubject.filter(({ formerNames }) => formerNames.includes(deadLetter.handler));
    if (formerly.length > 0 || !isPositionalName(deadLetter.handler)) return formerly;
    return ofSubject.filter(({ formerNames }) => formerNames.some(isPositionalName));
  }
}

/** Of handlers whose patterns overlap, the one that a letter is from; several if that is not known. */
function resolveOverlap(
  handlers: readonly SubscribableHandler[],
  deadLetter: DeadLetter,
): readonly SubscribableHandler[] {
  const { pattern } = deadLetter.subscription ?? {};
  const named = handlers.filter(({ name }) => name === deadLetter.handler);
  // Letters of earlier releases do not have the pattern.
  if (pattern === undefined && named.length === 1) return named;
  const reader = handlers.find(({ subject }) => subject === (pattern ?? deadLetter.subject));
  if (reader !== undefined) return [reader];
  return named.length > 0 ? named : handlers;
}

/** Letters wait here for their handlers, as during a pause, and must not keep those of other handlers from coming. */
const maxInFlight = 1_024;

/** Handlers of one service that share a dead-letter subject, and so its replay subject. */
interface ReplayGroup {
  readonly deadLetterSubject: string;
  readonly service: string;
  readonly handlers: readonly SubscribableHandler[];
}

/** Gives an event to a handler; see `DeliveryPipeline`. */
type Dispatch = (handler: SubscribableHandler, message: DriverMessage, origin: Origin) => void;

/** The replay groups of a server: one per dead-letter subject and service. */
export function toReplayGroups(handlers: readonly SubscribableHandler[]): ReplayGroup[] {
  const groups = new Map<string, ReplayGroup & { readonly handlers: SubscribableHandler[] }>();
  for (const handler of handlers) {
    const subject = handler.options.deadLetter?.subject;
    if (subject === undefined) continue;
    const key = JSON.stringify([subject, handler.service]);
    const group = groups.get(key) ?? { deadLetterSubject: subject, service: handler.service, handlers: [] };
    group.handlers.push(handler);
    groups.set(key, group);
  }
  return [...groups.values()];
}

function isPositionalName(handler: string): boolean {
  return /^@EventPattern\(.*\) \(handler \d+\)$/s.test(handler);
}

/**
 * The inbox's queue group and durable. If the client id is generated at each start it has none, since each start would
 * leave a durable behind.
 */
function getConsumerOptions({ service, handlers }: ReplayGroup): StanSubscriptionOptions {
  if (!handlers.every((handler) => handler.hasStableService)) return { startAt: 'new' };
  return { queueGroup: service, durableName: service.replaceAll(':', '-'), startAt: 'first' };
}
