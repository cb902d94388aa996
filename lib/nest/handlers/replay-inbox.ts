import {
  decodePayload,
  encodeDeadLetter,
  encodePayload,
  isFromSubscription,
  originalMessage,
  parseDeadLetter,
  replaySubject,
  unwrapFailedReplay,
} from '../../core/dead-letters/dead-letter.js';
import type { DeadLetter } from '../../core/dead-letters/dead-letter.js';
import { DeadLetterAssembler, parseDeadLetterReference } from '../../core/dead-letters/dead-letter-parts.js';
import type { DeadLetterReference } from '../../core/dead-letters/dead-letter-parts.js';
import type { Run } from '../../core/delivery/run.js';
import type { Source } from '../../core/delivery/sources.js';
import type { Driver, DriverMessage } from '../../core/driver/driver.js';
import type { SkippedReplay } from '../../core/instances/instance-query.js';
import { resolveSubscriptionOptions } from '../../core/options/resolve-subscription.js';
import { covers } from '../../core/options/subject-patterns.js';
import type { ResolvedSubscriptionOptions, StanSubscriptionOptions } from '../../core/options/subscription.js';
import { Mutex } from '../../core/util/synchronization.js';
import { readEvents } from '../../drivers/shared/read-events.js';
import { NonRetriableException } from './exceptions.js';
import type { SubscribableHandler } from './subscribable-handler.js';

/**
 * Delivers a replayed dead letter to the handler that failed it. Other handlers of the event, in this service or
 * another, do not receive it. If it fails again, it returns to the dead-letter subject as the same dead letter.
 */
export class ReplayInbox {
  readonly isReplay = true;
  readonly hasOwnMaxInFlight = true;
  readonly subject: string;
  readonly name: string;
  readonly service: string;
  readonly options: ResolvedSubscriptionOptions;
  /** The latest replays that a gate has acked without a run, by event. Only this instance can report that. */
  readonly skippedReplays = new Map<string, SkippedReplay>();
  /** Keeps replays in order while a large dead letter is read. */
  private readonly reads = new Mutex();

  constructor(
    private readonly group: ReplayGroup,
    private readonly driver: Driver,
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

  /** Throws if the bytes are neither a dead letter nor a reference to one. */
  decode(bytes: Buffer): Replay {
    const replay = parseDeadLetter(bytes) ?? parseDeadLetterReference(bytes);
    if (replay === undefined) throw new TypeError('not a dead letter');
    return replay;
  }

  /**
   * Dispatches the event of a dead letter to its handler. Resolves once the handler's pipeline is done with it, with
   * `left` if it must be redelivered. Each service on a dead-letter subject receives its own copy, so those of other
   * services are acked immediately.
   */
  replay(replay: Replay, delivery: Run, dispatch: Dispatch): Promise<'left' | undefined> {
    const { service } = replay;
    if (service !== this.service && !this.group.handlers.some((handler) => handler.service === service))
      return Promise.resolve(undefined);
    return this.reads
      .run(async () => (replay.version === 1 ? replay : this.read(replay)))
      .then((deadLetter) =>
        this.getRecipient(deadLetter) === this.service ? this.dispatch(deadLetter, delivery, dispatch) : undefined,
      );
  }

  /** A handler with a `podName` runs in every pod, so its replay is for the pod that failed, not for any of the service. */
  private getRecipient(deadLetter: DeadLetter): string {
    const isFromPod = this.findHandlers(deadLetter).some(
      ({ podName, options }) => podName !== undefined && isFromSubscription(deadLetter, options),
    );
    return isFromPod ? deadLetter.clientId : deadLetter.service;
  }

  /**
   * The dead letter to store for a replay that failed before it reached its handler. If it is a reference that cannot be
   * read, the reference itself is kept, and can be replayed again.
   */
  async unwrap(failed: DeadLetter): Promise<DeadLetter> {
    const reference = parseDeadLetterReference(decodePayload(failed.payload));
    const original =
      reference === undefined ? undefined : await this.reads.run(() => this.read(reference)).catch(() => undefined);
    if (original === undefined) return unwrapFailedReplay(failed);
    return unwrapFailedReplay({ ...failed, payload: encodePayload(encodeDeadLetter(original)) });
  }

  private async read({ from, to, subject: eventSubject, failedAt }: DeadLetterReference): Promise<DeadLetter> {
    const subject = this.group.deadLetterSubject;
    const assembler = new DeadLetterAssembler();
    let found: DeadLetter | undefined;
    const take = ({ sequence, data }: DriverMessage): boolean => {
      const whole = assembler.add({ sequence, data });
      if (sequence === to && whole !== undefined) found = parseDeadLetter(whole.data);
      return sequence >= to;
    };
    const request = { ...readRequest, subject, startAt: { sequence: from } };
    await readEvents(this.driver, { request, patience: readTimeouts, take, onSilence: () => undefined });
    // A server that has lost its store reuses the sequences.
    if (found?.failedAt === failedAt && found.subject === eventSubject) return found;
    throw new NonRetriableException(
      `dead letter ${to} of "${subject}" cannot be read: it has expired, or the server does not respond`,
    );
  }

  private dispatch(deadLetter: DeadLetter, delivery: Run, dispatch: Dispatch): Promise<'left' | undefined> {
    const ack = (): boolean => {
      delivery.ack();
      return true;
    };
    const message = { ...originalMessage(deadLetter, delivery.message), ack };
    const handler = this.resolveHandler(deadLetter);
    const { service, subject, sequence } = deadLetter;
    const key = `${service} ${subject} ${sequence}`;
    const { skippedReplays: skipped } = this;
    skipped.delete(key);
    return new Promise((resolve) => {
      dispatch(handler, message, {
        kind: 'replayed',
        carrier: delivery.event,
        skipped: (reason) => {
          skipped.set(key, { service, subject, sequence, reason });
          if (skipped.size > maxSkippedReplays) skipped.delete(skipped.keys().next().value ?? key);
        },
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
        'or replay with --to-subject',
    );
  }

  /**
   * Matches by subject and subscription, then by name, then by the names of earlier releases. A positional name may
   * have shifted, so it falls back to the subject's plain `@EventPattern` handlers.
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

/** Among handlers with overlapping patterns, the one that produced a dead letter; several if that is ambiguous. */
function resolveOverlap(
  handlers: readonly SubscribableHandler[],
  deadLetter: DeadLetter,
): readonly SubscribableHandler[] {
  const { pattern } = deadLetter.subscription ?? {};
  const named = handlers.filter(({ name }) => name === deadLetter.handler);
  // Dead letters of earlier releases do not record the pattern.
  if (pattern === undefined && named.length === 1) return named;
  const reader = handlers.find(({ subject }) => subject === (pattern ?? deadLetter.subject));
  if (reader !== undefined) return [reader];
  return named.length > 0 ? named : handlers;
}

/** Large, so that dead letters waiting for a paused handler do not block those of other handlers. */
const maxInFlight = 1_024;

/** Keeps the reply to a command below the server's default maximum payload. */
const maxSkippedReplays = 2_000;

/** A message on the replay subject. */
export type Replay = DeadLetter | DeadLetterReference;

/** A temporary subscription with a small window, since each part may be as large as the server allows. */
const readRequest = {
  queueGroup: undefined,
  durableName: undefined,
  maxInFlight: 4,
  ackWaitMs: 5_000,
  manualAck: false,
};
const readTimeouts = { emptyAfterMs: 10_000, stalledAfterMs: 10_000 };

/** Handlers of one service that share a dead-letter subject, and so its replay subject. */
export interface ReplayGroup {
  readonly deadLetterSubject: string;
  readonly service: string;
  readonly handlers: readonly SubscribableHandler[];
  /** Set if the broker cannot give a pod's inbox a durable of its own. */
  readonly isTemporary?: boolean;
}

/** Hands an event to a handler's `DeliveryPipeline`. */
type Dispatch = (handler: SubscribableHandler, message: DriverMessage, source: Source) => void;

/** The replay groups of a server: one per dead-letter subject and service, where a `podName` counts as a service too. */
export function toReplayGroups(handlers: readonly SubscribableHandler[]): ReplayGroup[] {
  const groups = new Map<string, ReplayGroup & { readonly handlers: SubscribableHandler[] }>();
  for (const handler of handlers) {
    const subject = handler.options.deadLetter?.subject;
    if (subject === undefined) continue;
    for (const service of new Set([handler.service, handler.podName ?? handler.service])) {
      const key = JSON.stringify([subject, service]);
      groups.getOrInsert(key, { deadLetterSubject: subject, service, handlers: [] }).handlers.push(handler);
    }
  }
  return [...groups.values()];
}

/** Whether the group is named after a pod instead of the service of its handlers. */
export function isPodGroup({ service, handlers }: ReplayGroup): boolean {
  return handlers.some((handler) => handler.service !== service);
}

function isPositionalName(handler: string): boolean {
  return /^@EventPattern\(.*\) \(handler \d+\)$/s.test(handler);
}

/**
 * The inbox's queue group and durable. With a generated client id it has neither, since each start would leave a
 * durable behind.
 */
function getConsumerOptions(group: ReplayGroup): StanSubscriptionOptions {
  const { service, handlers, isTemporary = false } = group;
  // Not from the first replay: earlier releases have already run those.
  if (isPodGroup(group)) return { ...(!isTemporary && { durableName: service }), startAt: 'new' };
  if (!handlers.every((handler) => handler.hasDurableReplays)) return { startAt: 'new' };
  return { queueGroup: service, durableName: service.replaceAll(':', '-'), startAt: 'first' };
}
