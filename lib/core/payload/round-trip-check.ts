import { isDeepStrictEqual } from 'node:util';

import { printable } from '../errors/printable.js';
import { describeIssues } from '../errors/publish.js';
import type { MessageKind, PayloadIssue } from '../errors/publish.js';

/**
 * Warns a sender whose data matches its contract although its JSON does not, as with a `Date` or an ORM entity. The data
 * is still sent, since a receiver without the contract may accept it. Only the first payloads of a subject are checked.
 */
export class RoundTripCheck {
  /** Bounded by the subjects of the contract. */
  private readonly samples = new Map<string, number>();
  private readonly reported = new Set<string>();

  constructor(
    private readonly kind: MessageKind,
    private readonly warn: (text: string) => void,
  ) {}

  /** Whether this payload is one of the first of its subject, which the caller then passes to `check()`. */
  takeSample(subject: string): boolean {
    const count = this.samples.get(subject) ?? 0;
    if (count === samplesPerSubject) return false;
    this.samples.set(subject, count + 1);
    return true;
  }

  /**
   * Never rejects.
   * @param data - the sender's value, which is valid
   * @param decode - returns what a receiver parses from its JSON
   * @param validate - resolves with the issues that a receiver would find
   */
  async check(
    subject: string,
    data: unknown,
    decode: () => unknown,
    validate: (decoded: unknown) => Promise<readonly PayloadIssue[] | undefined> | undefined,
  ): Promise<void> {
    try {
      const decoded = decode();
      if (isDeepStrictEqual(decoded, data)) return;
      const issues = await validate(decoded);
      if (issues === undefined || this.reported.has(subject)) return;
      this.reported.add(subject);
      this.warn(
        `the ${this.kind} for "${subject}" matches its contract, but the JSON that is sent does not, so receivers with ` +
          `this contract reject it (${printable(describeIssues(issues))}); ${remedy}`,
      );
    } catch {
      // A validator that throws says nothing about the JSON.
    }
  }
}

const samplesPerSubject = 20;

const remedy =
  'send a plain object instead of an entity or a document, and let the schema accept a date as a string: ' +
  'z.coerce.date(), or @Type(() => Date) beside @IsDate()';
