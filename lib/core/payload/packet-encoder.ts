import { describeValue } from '../errors/describe.js';
import { SerializationFailedError } from '../errors/publish.js';
import { oncePerTopic, toSerializationError } from './codec.js';
import type { WarnOnce } from './codec.js';
import { findLosses } from './json-limits.js';
import type { RequestRules } from './request-rules.js';
import { RoundTripCheck } from './round-trip-check.js';

/** Writes requests or replies as JSON, and treats data that JSON cannot carry as `encodeJson` treats an event's. */
export class PacketEncoder {
  private readonly warnOnce: WarnOnce;
  private readonly roundTrip: RoundTripCheck;

  constructor(
    private readonly kind: 'request' | 'reply',
    warn: (text: string) => void,
  ) {
    this.warnOnce = oncePerTopic(warn);
    this.roundTrip = new RoundTripCheck(kind, warn);
  }

  /**
   * @param data - the app's part of the packet, which may be `undefined`
   * @throws SerializationFailedError (STAN_SERIALIZATION_FAILED)
   */
  encode(subject: string, packet: unknown, data: unknown): string {
    const { kind } = this;
    if (typeof data === 'function' || typeof data === 'symbol')
      throw new SerializationFailedError(`it is a ${typeof data}`, { kind });
    try {
      const text = (JSON.stringify(packet) as string | undefined) ?? 'null';
      if (text.includes('{}')) this.warnOfLosses(subject, data);
      return text;
    } catch (error) {
      throw toSerializationError(data, error, kind);
    }
  }

  /** Warns if the JSON of valid data violates the contract; see {@link RoundTripCheck}. */
  checkRoundTrip(rules: RequestRules, data: unknown): void {
    if (data === undefined || !this.roundTrip.takeSample(rules.subject)) return;
    const decode = (): unknown => JSON.parse(JSON.stringify(data));
    void this.roundTrip.check(rules.subject, data, decode, (decoded) => rules.recheck(this.kind, decoded));
  }

  private warnOfLosses(subject: string, data: unknown): void {
    for (const { name, reason } of findLosses(data, this.kind)) {
      const text = `${describeValue(name)} in the ${this.kind} for "${subject}" is sent without its contents: ${reason}`;
      this.warnOnce(subject, name, text);
    }
  }
}
