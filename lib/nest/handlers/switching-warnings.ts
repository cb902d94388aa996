import { tryInspect } from '../../core/delivery/failures/classify-failure.js';
import { describeValue } from '../../core/errors/describe.js';
import { isObject } from '../../core/options/rules.js';
import { hasPatternAndData } from '../../core/payload/codec.js';
import { WarningFilter } from '../../core/util/warning-filter.js';
import { assertPattern } from '../metadata/handler-metadata.js';
import type { SubscribableHandler } from './subscribable-handler.js';

/** Warns about events that were written by another NATS client, and behave differently here. */
export class SwitchingWarnings {
  private readonly packetWarning = new WarningFilter();

  constructor(private readonly warn: (text: string) => void) {}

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
