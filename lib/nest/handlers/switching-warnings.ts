import type { HandlerDelivery } from '../../core/delivery/run.js';
import { tryInspect } from '../../core/delivery/failures/classify-failure.js';
import { describeValue } from '../../core/errors/describe.js';
import { printable } from '../../core/errors/printable.js';
import { isObject } from '../../core/options/rules.js';
import { hasPatternAndData } from '../../core/payload/codec.js';
import { WarningFilter } from '../../core/util/warning-filter.js';
import { assertPattern } from '../metadata/handler-metadata.js';
import type { SubscribableHandler } from './subscribable-handler.js';

/** Warns about handlers and events that were written for another NATS client, and behave differently here. */
export class SwitchingWarnings {
  private readonly ackWarnings = new WarningFilter();
  private readonly returnWarnings = new WarningFilter();
  private readonly packetWarning = new WarningFilter();

  constructor(private readonly warn: (text: string) => void) {}

  /** Warns once per method, since a call of `context.ack()` suggests that its author expects no ack without it. */
  checkAck({ name, hasOwnAckMode, options }: SubscribableHandler, delivery: HandlerDelivery): void {
    // After an abort, `ack()` is the documented way to make the event count as handled.
    if (hasOwnAckMode || delivery.abortedBy !== undefined || !this.ackWarnings.allows(name)) return;
    const advice =
      (options.inbox ?? options.version) === undefined
        ? "set ackMode: 'manual' to have unacked events redelivered, or ackMode: 'afterHandler' if this is intended"
        : 'with inbox or version, remove the call, and throw to have an event redelivered';
    this.warn(
      `${name} calls context.ack(), but has no ackMode, so each event is acked when the handler returns, even without ` +
        `that call; ${advice}`,
    );
  }

  /** Warns once per method. It names only the class, since no exception filter has masked the error's own fields. */
  onReturnedException({ name }: SubscribableHandler, exception: Error): void {
    if (!this.returnWarnings.allows(name)) return;
    const className = tryInspect(() => printable(exception.constructor.name || 'Error')) ?? 'Error';
    this.warn(
      `${name} returned an error (${className}), which counts as a success; to fail the event, throw the error, and ` +
        'let no interceptor or filter turn it into a result',
    );
  }

  /** Checks a payload that was parsed without a deserializer. Warns once, since that option applies to all handlers. */
  checkPayload({ name }: SubscribableHandler, subject: string, payload: unknown): void {
    if (!hasPatternAndData(payload)) return;
    const { pattern } = payload;
    // A packet has the pattern as it was given to `emit()`, which may be an object or a number.
    const target =
      isObject(pattern) || typeof pattern === 'number' ? tryInspect(() => assertPattern(pattern)) : pattern;
    if (target !== subject || !this.packetWarning.allows()) return;
    this.warn(
      `${name}: an event of ${describeValue(subject)} is a packet of Nest's NATS transport, so its payload is ` +
        '{ pattern, data } instead of the data; to unwrap such events for all handlers, set ' +
        'deserializer: { deserialize: (bytes) => JSON.parse(bytes.toString()) }',
    );
  }
}
