import { hash } from 'node:crypto';

/** A UUID (version 8) that is the same for the same parts. Stored ids depend on it, so it must not change. */
export function deriveUuid(parts: readonly (string | number)[], bytes: Uint8Array | string = ''): string {
  const prefix = JSON.stringify(parts);
  // A third of the time of `createHash()`.
  const hex = hash('sha256', typeof bytes === 'string' ? prefix + bytes : Buffer.concat([Buffer.from(prefix), bytes]));
  const variant = '89ab'.charAt(parseInt(hex.charAt(16), 16) % 4);
  return `${hex.slice(0, 8)}-${hex.slice(8, 12)}-8${hex.slice(13, 16)}-${variant}${hex.slice(17, 20)}-${hex.slice(20, 32)}`;
}
