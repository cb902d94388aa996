import { randomUUID } from 'node:crypto';

import { decodeJson } from '../payload/decoder.js';
import type { DeadLetter } from './dead-letter.js';

/**
 * A slice of a dead letter that is too large for one message. The parts are stored in order on the dead-letter subject,
 * possibly between other messages. The dead letter exists once its last part is stored, and has that part's sequence.
 */
interface DeadLetterPart extends Pick<DeadLetter, 'subject' | 'sequence' | 'service' | 'handler'> {
  readonly version: 2;
  readonly kind: 'part';
  /** The same in all parts of a dead letter. */
  readonly id: string;
  /** From 1 to `parts`. */
  readonly part: number;
  readonly parts: number;
  /** A slice of the encoded dead letter, as base64. */
  readonly data: string;
}

/**
 * Stands for a large dead letter on the replay subject, where the members of a queue group would each get some of its
 * parts. The service reads the messages `from` to `to` of the dead-letter subject instead.
 */
export interface DeadLetterReference extends Pick<DeadLetter, 'subject' | 'service' | 'failedAt'> {
  readonly version: 2;
  readonly kind: 'reference';
  readonly from: number;
  readonly to: number;
}

/** How each part begins, so that readers parse no other message twice. */
const partPrefix = Buffer.from('{"version":2,"kind":"part",');

/** Splits an encoded dead letter into messages of at most `maxBytes`. Returns none if that leaves no room for data. */
export function splitDeadLetter(deadLetter: DeadLetter, encoded: Buffer, maxBytes: number): Buffer[] {
  const { subject, sequence, service, handler } = deadLetter;
  const id = randomUUID();
  const encode = (part: number, parts: number, data: string): Buffer => {
    const message = { version: 2, kind: 'part', id, part, parts, subject, sequence, service, handler, data } as const;
    return Buffer.from(JSON.stringify(message satisfies DeadLetterPart));
  };
  const envelopeBytes = encode(encoded.length, encoded.length, '').length;
  const sliceBytes = Math.floor((maxBytes - envelopeBytes) / 4) * 3;
  if (sliceBytes <= 0) return [];
  const parts = Math.ceil(encoded.length / sliceBytes);
  return Array.from({ length: parts }, (_, index) =>
    encode(index + 1, parts, encoded.toString('base64', index * sliceBytes, (index + 1) * sliceBytes)),
  );
}

/** Joins the parts of large dead letters. Give it the messages of one dead-letter subject, in order. */
export class DeadLetterAssembler {
  /** A process that was killed between two parts leaves some here; its event was not acked. */
  private readonly unfinished = new Map<string, { readonly from: number; readonly slices: Map<number, string> }>();
  /** On STAN, a part whose ack was lost may be stored twice. */
  private readonly finished = new Set<string>();

  /**
   * Returns the message with the whole dead letter as its data if it is a last part, `undefined` for other parts, and any
   * other message as it is. A last part whose earlier parts have expired is also returned as it is. `from` is the sequence
   * of the first part.
   */
  add<Message extends StoredBytes>(message: Message): (Message & { readonly from: number }) | undefined {
    const found = parseDeadLetterPart(message.data);
    if (found === undefined) return { ...message, from: message.sequence };
    const { id, part, parts, data } = found;
    if (this.finished.has(id)) return undefined;
    const { from, slices } = this.unfinished.get(id) ?? { from: message.sequence, slices: new Map<number, string>() };
    slices.set(part, data);
    if (part < parts) {
      this.unfinished.set(id, { from, slices });
      return undefined;
    }
    this.unfinished.delete(id);
    this.finished.add(id);
    if (slices.size !== parts) return { ...message, from };
    const inOrder = [...slices].sort(([first], [second]) => first - second);
    return { ...message, from, data: Buffer.concat(inOrder.map(([, slice]) => Buffer.from(slice, 'base64'))) };
  }
}

interface StoredBytes {
  readonly sequence: number;
  readonly data: Buffer;
}

/** Reads a part; returns undefined for other bytes. */
export function parseDeadLetterPart(bytes: Buffer): DeadLetterPart | undefined {
  if (!bytes.subarray(0, partPrefix.length).equals(partPrefix)) return undefined;
  const value = parseObject(bytes);
  const { id, part, parts, subject, service, data } = value;
  const hasTexts = [id, subject, service, data].every((field) => typeof field === 'string');
  return hasTexts && isRange(part, parts) ? (value as unknown as DeadLetterPart) : undefined;
}

export function encodeDeadLetterReference(
  { subject, service, failedAt }: DeadLetter,
  from: number,
  to: number,
): Buffer {
  const reference: DeadLetterReference = { version: 2, kind: 'reference', subject, service, failedAt, from, to };
  return Buffer.from(JSON.stringify(reference));
}

/** Reads a reference; returns undefined for other bytes. */
export function parseDeadLetterReference(bytes: Uint8Array): DeadLetterReference | undefined {
  const value = parseObject(bytes);
  const { version, kind, subject, service, failedAt, from, to } = value;
  const hasTexts = [subject, service, failedAt].every((field) => typeof field === 'string');
  const isReference = version === 2 && kind === 'reference' && hasTexts && isRange(from, to);
  return isReference ? (value as unknown as DeadLetterReference) : undefined;
}

function isRange(first: unknown, last: unknown): boolean {
  if (typeof first !== 'number' || typeof last !== 'number') return false;
  return Number.isSafeInteger(first) && Number.isSafeInteger(last) && first >= 1 && first <= last;
}

function parseObject(bytes: Uint8Array): Readonly<Record<string, unknown>> {
  try {
    return Object(decodeJson(bytes)) as Record<string, unknown>;
  } catch {
    return {}; // not JSON
  }
}
