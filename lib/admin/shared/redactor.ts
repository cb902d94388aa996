import { isUtf8 } from 'node:buffer';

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

/** What replaces a secret value. */
const redacted = '[redacted]';

/**
 * Hides the values of fields, headers and URL parameters whose name contains a secret word, ignoring case, `-` and `_`,
 * and the credentials in URLs.
 */
export class Redactor {
  private readonly words: readonly string[];

  constructor(moreNames: readonly string[] = []) {
    this.words = [...defaultNames, ...moreNames].map(normalizeName);
  }

  redactHeaders(headers: Readonly<Record<string, string>>): Record<string, string> {
    return Object.fromEntries(
      Object.entries(headers).map(([name, value]) => [name, this.isSecret(name) ? redacted : this.redactUrls(value)]),
    );
  }

  /** A replacer for `JSON.stringify()`. The error of an HTTP client often quotes its URL. */
  readonly redactErrors = (name: string, value: unknown): unknown => {
    if (!errorFields.has(name)) return value;
    if (Array.isArray(value)) return value.map((item) => this.redactErrors(name, item));
    return typeof value === 'string' ? this.redactUrls(value) : value;
  };

  /** In a payload that is not JSON, only URLs are redacted. */
  redactPayload(stored: Buffer): Buffer {
    const original = stored.toString();
    const text = isUtf8(stored) ? this.redactUrls(original) : original;
    const data = text === original ? stored : Buffer.from(text);
    // Most payloads have no secret, and a search reads many. Only an escape can disguise a name.
    if (!text.includes('\\') && !this.isSecret(text)) return data;
    try {
      JSON.parse(text.trim());
    } catch {
      return data;
    }
    const result = this.redactJson(text);
    return result === text ? data : Buffer.from(result);
  }

  /** Edits the text. Parsing and printing it would round long numbers, and overflow the stack on deep nesting. */
  private redactJson(json: string): string {
    let result = '';
    let copiedUpTo = 0;
    for (let at = json.indexOf('"'); at >= 0; at = json.indexOf('"', at)) {
      const start = at;
      at = findStringEnd(json, start);
      colon.lastIndex = at;
      if (!colon.test(json) || !this.isSecret(JSON.parse(json.slice(start, at)) as string)) continue;
      result += `${json.slice(copiedUpTo, colon.lastIndex)}"${redacted}"`;
      at = copiedUpTo = findValueEnd(json, colon.lastIndex);
    }
    return result + json.slice(copiedUpTo);
  }

  /**
   * Parameters are found without a scheme, so that relative and nested URLs are covered. It also reads JSON text, in
   * which PHP escapes "/" and Go "&". A match never includes a quote or half of an escape.
   */
  redactUrls(original: string): string {
    const text = original.replace(credentials, `$1${redacted}@`);
    let result = '';
    let copiedUpTo = 0;
    for (const { 0: start, 1: name = '', index } of text.matchAll(parameterName)) {
      if (index < copiedUpTo || !(this.isSecret(name) || signatureName.test(name))) continue;
      result += text.slice(copiedUpTo, index) + start + redacted;
      copiedUpTo = parameterValue.lastIndex = index + start.length;
      if (parameterValue.test(text)) copiedUpTo = parameterValue.lastIndex;
    }
    return result + text.slice(copiedUpTo);
  }

  private isSecret(name: string): boolean {
    const normalized = normalizeName(name);
    return this.words.some((word) => normalized.includes(word));
  }
}

/** A suggested command already has `***` in place of its credentials. */
const credentials = /(:(?:\\?\/){2}(?!\*{3}@)(?:[^\s"\\/?#:@]*:)?)(?:[^\s"\\/?#]|\\u0026)*@/g;
const parameterName = /(?:[?&#]|\\u0026)([\w.-]+)=/g;
/** It ends before the punctuation of the surrounding sentence. */
const parameterValue = /(?:[^\s"\\&#]|\\\/)*(?:[^\s"\\&#'),;]|\\\/)/y;

const errorFields = new Set(['message', 'cause', 'stack', 'error', 'finding', 'remedy', 'advice', 'warnings']);

/** Secret only as a parameter of a URL. */
const signatureName = /^(key|sig|auth)$|signature|credential/i;

const normalizeName = (name: string): string => name.toLowerCase().replace(/[-_]/g, '');

/** Whether a word can be added to the secret names. An empty one would match every name. */
export const isRedactableName = (name: unknown): boolean => typeof name === 'string' && normalizeName(name) !== '';

const colon = /\s*:\s*/y;

function findStringEnd(json: string, start: number): number {
  let at = start + 1;
  while (at < json.length && json[at] !== '"') at += json[at] === '\\' ? 2 : 1;
  return at + 1;
}

function findValueEnd(json: string, start: number): number {
  let depth = 0;
  let at = start;
  while (at < json.length) {
    const character = json.charAt(at);
    if (depth === 0 && ',]} \t\r\n'.includes(character)) break;
    if ('[{'.includes(character)) depth += 1;
    if (']}'.includes(character)) depth -= 1;
    at = character === '"' ? findStringEnd(json, at) : at + 1;
  }
  return at;
}
