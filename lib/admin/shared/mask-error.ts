import { STATUS_CODES } from 'node:http';
import { shortenMessage } from '../../core/util/format.js';

/**
 * Replaces the words with a digit or `@` by `*`, so that errors with one cause are equal. An HTTP status stays, since a
 * 401 and a 503 have different causes.
 */
export function maskError(message: string): string {
  const text = message.includes('\n\n') ? shortenMessage(message, 200) : message.slice(0, 2_000);
  return text
    .replace(/\S+/g, (word, at: number) => (/[\d@]/.test(word) && !isHttpStatus(text, word, at) ? '*' : word))
    .slice(0, 200);
}

/** As in "status code 503", "HTTP 503", "responded with 503" or "503 Service Unavailable", but not "order 503". */
function isHttpStatus(text: string, word: string, at: number): boolean {
  const [, label = '', status] = /^\W*([a-z_]+"?[=:])?([45]\d\d)\W*$/i.exec(word) ?? [];
  if (status === undefined) return false;
  const before = text.slice(Math.max(0, at - 20), at) + label;
  const reason = STATUS_CODES[status];
  if (reason !== undefined && text.startsWith(reason, at + word.length + 1)) return true;
  return /(^|status|code|http\S*|respon[a-z]+|returned|(responded|replied|failed) with)\W*$/i.test(before);
}
