import { isUtf8 } from 'node:buffer';
import { unescape } from 'node:querystring';
import { isJson } from './json-text.js';
import { parseValue, redacted, redactJson, redactText } from './secret-values.js';

const defaultNames = [
  'password',
  'passwd',
  'secret',
  'token',
  'jwt',
  'authorization',
  'cookie',
  'apikey',
  'privatekey',
];

/**
 * Hides the values of fields, headers and parameters whose name contains a secret word, ignoring case, `-` and `_`, and the
 * credentials in URLs. It also finds them within a text. Each method adds the values that it hides to `removed`.
 */
export class Redactor {
  private readonly words: readonly string[];

  constructor(moreNames: readonly string[] = []) {
    this.words = [...defaultNames, ...moreNames].map(normalizeName);
  }

  redactHeaders(headers: Readonly<Record<string, string>>, removed: unknown[] = []): Record<string, string> {
    const redactHeader = (name: string, value: string): string => {
      if (!this.isSecret(name)) return this.redactText(value, removed);
      removed.push(value);
      return redacted;
    };
    return Object.fromEntries(Object.entries(headers).map(([name, value]) => [name, redactHeader(name, value)]));
  }

  /** A replacer for `JSON.stringify()`. An error often quotes a URL or a payload. */
  readonly redactErrors = (name: string, value: unknown): unknown => {
    if (!errorFields.has(name)) return value;
    if (Array.isArray(value)) return value.map((item) => this.redactErrors(name, item));
    return typeof value === 'string' ? this.redactText(value) : value;
  };

  /** @param depth - how many levels of percent-encoding were removed from the text */
  redactText(original: string, removed: unknown[] = [], depth = 0): string {
    const text = this.redactUrls(original, removed, depth);
    return this.isSecret(text) ? redactText(text, this.isSecret, removed) : text;
  }

  /** In a payload that is not UTF-8, only the fields of JSON are redacted. */
  redactPayload(stored: Buffer, removed: unknown[] = []): Buffer {
    const original = stored.toString();
    const isText = isUtf8(stored);
    let text = isText ? this.redactUrls(original, removed) : original;
    // Most payloads have no secret, and a search reads many. Only an escape can disguise a name.
    if (text.includes('\\') || this.isSecret(text)) {
      if (isJson(text.trim())) text = redactJson(text, this.isSecret, removed);
      else if (isText) text = redactText(text, this.isSecret, removed);
    }
    return text === original ? stored : Buffer.from(text);
  }

  /**
   * Parameters are found without a scheme, so that relative and nested URLs are covered. It also reads JSON text, in
   * which PHP escapes "/" and Go "&". A match never includes a quote or half of an escape.
   */
  private redactUrls(original: string, removed: unknown[], depth = 0): string {
    const remove = (value: string): string => {
      removed.push(parseValue(`"${value}"`));
      return redacted;
    };
    const text = this.redactEncoded(original, removed, depth).replace(
      credentials,
      (match, start: string) => `${start}${remove(match.slice(start.length, -1))}@`,
    );
    let result = '';
    let copiedUpTo = 0;
    for (const { 0: start, 1: name = '', index } of text.matchAll(parameterName)) {
      if (index < copiedUpTo || !(this.isSecret(name) || signatureName.test(name))) continue;
      parameterValue.lastIndex = index + start.length;
      const [value = ''] = parameterValue.exec(text) ?? [];
      result += text.slice(copiedUpTo, index) + start + remove(value);
      copiedUpTo = index + start.length + value.length;
    }
    return result + text.slice(copiedUpTo);
  }

  /** A parameter may hold another URL, a form or JSON. */
  private redactEncoded(text: string, removed: unknown[], depth: number): string {
    if (depth >= maxEncodingDepth || !text.includes('%')) return text;
    return text.replace(urlComponent, (encoded) => {
      const decoded = encoded.includes('%') ? unescape(encoded) : encoded;
      const shown = decoded === encoded ? decoded : this.redactText(decoded, removed, depth + 1);
      return shown === decoded ? encoded : shown.split(redacted).map(encodeURIComponent).join(redacted);
    });
  }

  readonly isSecret = (name: string): boolean => {
    const normalized = normalizeName(name);
    return this.words.some((word) => normalized.includes(word));
  };
}

/** A suggested command already has `***` in place of its credentials. */
const credentials = /(:(?:\\?\/){2}(?!\*{3}@)(?:[^\s"\\/?#:@]*:)?)(?:[^\s"\\/?#]|\\u0026)*@/g;
const parameterName = /(?:[?&#]|\\u0026)([\w.-]+)=/g;
/** It ends before the punctuation of the surrounding sentence. */
const parameterValue = /(?:[^\s"\\&#]|\\\/)*(?:[^\s"\\&#'),;]|\\\/)/y;

const urlComponent = /(?:[\w.~%+*!-]|\[redacted\])+/g;
const maxEncodingDepth = 4;

const errorFields = new Set(['message', 'cause', 'stack', 'error', 'finding', 'remedy', 'advice', 'warnings']);

/** Secret only as a parameter of a URL. */
const signatureName = /^(key|sig|auth)$|signature|credential/i;

const normalizeName = (name: string): string => name.toLowerCase().replace(/[-_]/g, '');

/** Whether a word can be added to the secret names. An empty one would match every name. */
export const isRedactableName = (name: unknown): boolean => typeof name === 'string' && normalizeName(name) !== '';
