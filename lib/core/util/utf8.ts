import { TextDecoder } from 'node:util';

const decoder = new TextDecoder('utf-8', { fatal: true });

/**
 * Decodes UTF-8, and drops a byte order mark. It is strict, because replacement characters would silently corrupt data.
 * @throws TypeError for invalid bytes
 */
export function decodeUtf8(bytes: Uint8Array, message = 'the payload is not valid UTF-8'): string {
  try {
    return decoder.decode(bytes);
  } catch (cause) {
    throw new TypeError(message, { cause });
  }
}

/**
 * Decodes a file or standard input.
 * @throws TypeError if it is not UTF-8 text; the caller adds the file's name to the message
 */
export function decodeTextFile(bytes: Uint8Array, remedy = 'save it as UTF-8'): string {
  const message = `it is not UTF-8 text; ${remedy}`;
  // UTF-16 without a byte order mark can be valid UTF-8, but has NUL bytes.
  if (bytes.includes(0)) throw new TypeError(message);
  return decodeUtf8(bytes, message);
}
