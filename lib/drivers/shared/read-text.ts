/** A `Buffer` method that is missing from its type declarations. */
interface Slicing {
  utf8Slice(from: number, to: number): string;
}

/**
 * Decodes a range of UTF-8 bytes. `toString()` first validates its arguments, which costs 5% of the time spent on a
 * short event.
 */
export const readText: (bytes: Buffer, from: number, to: number) => string =
  typeof (Buffer.prototype as Partial<Slicing>).utf8Slice === 'function'
    ? (bytes, from, to) => (bytes as Buffer & Slicing).utf8Slice(from, to)
    : (bytes, from, to) => bytes.toString('utf8', from, to);
