import { randomBytes } from 'node:crypto';

const bucketCount = 128;
const maxLength = 128;

/**
 * Decodes bytes to strings and keeps the most recent ones: the same few subjects and ids repeat in nearly every message,
 * and finding one costs less than decoding and hashing it again. Keeps a fixed number of short strings.
 */
export class StringCache {
  private readonly buckets: string[] = Array<string>(bucketCount).fill('');

  constructor(private readonly encoding: 'latin1' | 'utf8') {}

  read(bytes: Buffer, start: number, end: number): string {
    const length = end - start;
    if (length === 0 || length > maxLength) return bytes.toString(this.encoding, start, end);
    const bucket = hashToBucket(bytes, start, end);
    const known = this.buckets[bucket];
    if (known !== undefined && isSameString(known, bytes, start, end)) return known;
    const decoded = bytes.toString(this.encoding, start, end);
    // The comparison assumes one byte per character; in UTF-8 that holds if there are as many characters as bytes.
    if (decoded.length === length) this.buckets[bucket] = decoded;
    return decoded;
  }
}

/** Names in use at the same time mostly differ in their last characters. */
function hashToBucket(bytes: Buffer, start: number, end: number): number {
  const last = bytes[end - 1] ?? 0;
  const lastButOne = bytes[Math.max(end - 2, start)] ?? 0;
  const lastButTwo = bytes[Math.max(end - 3, start)] ?? 0;
  return (end - start + last + lastButOne * 7 + lastButTwo * 31) % bucketCount;
}

function isSameString(cached: string, bytes: Buffer, start: number, end: number): boolean {
  if (cached.length !== end - start) return false;
  for (let i = 0; i < cached.length; i += 1) if (cached.charCodeAt(i) !== bytes[start + i]) return false;
  return true;
}

const alphabet = '0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz';

/** 22 random letters and digits, the form of the ids that NATS makes. */
export function randomId(): string {
  return Array.from(randomBytes(22), (byte) => alphabet.charAt(byte % alphabet.length)).join('');
}

/** A subject without other subscribers. */
export function newInbox(): string {
  return `_INBOX.${randomId()}`;
}
