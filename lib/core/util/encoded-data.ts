/**
 * An encoded payload: bytes, or an ASCII-only string. Keeping short payloads as strings avoids a buffer, which costs a
 * tenth of a publish's CPU time. Either way, `length` is the size in bytes.
 */
export type EncodedData = Uint8Array | string;

/** Longer strings are copied into a buffer, or V8 would keep moving them in its heap while they are pending. */
const maxTextLength = 4_096;

/** Encodes a string as UTF-8. */
export function encodeText(text: string): EncodedData {
  const isAscii = Buffer.byteLength(text) === text.length;
  if (isAscii && text.length <= maxTextLength) return text;
  return Buffer.from(text, isAscii ? 'latin1' : 'utf8');
}

/** Copies the data into a buffer at an offset. */
export function writeData(target: Buffer, at: number, data: EncodedData): void {
  if (typeof data === 'string') target.write(data, at, 'latin1');
  else target.set(data, at);
}
