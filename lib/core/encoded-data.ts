/**
 * The data of an event as it is sent: bytes, or a text of ASCII alone, whose characters are the bytes. So a short event needs no
 * buffer, which would take a tenth of the processor time of its publish. Either way `length` is the number of bytes.
 */
export type EncodedData = Uint8Array | string;

/** Longer texts are copied once into a buffer: V8 would move them in its heap as long as they wait. */
const maxTextLength = 4_096;

/** A text as UTF-8. */
export function encodeText(text: string): EncodedData {
  const isAscii = Buffer.byteLength(text) === text.length;
  if (isAscii && text.length <= maxTextLength) return text;
  return Buffer.from(text, isAscii ? 'latin1' : 'utf8');
}

/** Copies the data to a place in a buffer. */
export function writeData(target: Buffer, at: number, data: EncodedData): void {
  if (typeof data === 'string') target.write(data, at, 'latin1');
  else target.set(data, at);
}
