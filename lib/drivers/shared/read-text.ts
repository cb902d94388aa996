/** Decodes a range of UTF-8 bytes. The encoding is left to its default, which saves Node a lookup for each event. */
export function readText(bytes: Buffer, from: number, to: number): string {
  return bytes.toString(undefined, from, to);
}
