import { createHash } from 'node:crypto';

/** A UUID (version 8) that is the same for the same parts. Stored ids depend on it, so it must not change. */
export function deriveUuid(parts: readonly (string | number)[], bytes: Uint8Array | string = ''): string {
  const hash = createHash('sha256').update(JSON.stringify(parts)).update(bytes).digest();
  hash.writeUInt8((hash.readUInt8(6) & 0x0f) | 0x80, 6);
  hash.writeUInt8((hash.readUInt8(8) & 0x3f) | 0x80, 8);
  return hash.toString('hex', 0, 16).replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-');
}
