import { createHash } from 'node:crypto';

/** Source: nats-server 2.15.2 server/jetstream_api.go (JSMaxNameLen). */
const maxNameLength = 255;

/**
 * Escapes text for use as a stream or consumer name. A name that is too long is truncated and ends with a hash of the
 * whole text, so it stays unique.
 */
export function escapeName(text: string): string {
  const name = text.replace(/[^A-Za-z0-9-]/gu, (character) => `_${(character.codePointAt(0) ?? 0).toString(16)}_`);
  if (name.length <= maxNameLength) return name;
  const hash = createHash('sha256').update(text).digest('hex');
  return `${name.slice(0, maxNameLength - hash.length - 1)}_${hash}`;
}
