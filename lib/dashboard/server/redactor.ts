const defaultNames = ['password', 'secret', 'token', 'authorization', 'cookie', 'apikey'];

/** What replaces a secret value. */
const redacted = '[redacted]';

/** Hides the values of fields and headers whose name contains a secret word, ignoring case, `-` and `_`. */
export class Redactor {
  private readonly words: readonly string[];

  constructor(moreNames: readonly string[]) {
    this.words = [...defaultNames, ...moreNames].map(normalizeName);
  }

  redactHeaders(headers: Readonly<Record<string, string>>): Record<string, string> {
    return Object.fromEntries(
      Object.entries(headers).map(([name, value]) => [name, this.isSecret(name) ? redacted : value]),
    );
  }

  /** Returns a payload that is not JSON unchanged. */
  redactPayload(data: Buffer): Buffer {
    const text = data.toString();
    // Most payloads have no secret, and a search reads many. Only an escape can disguise a name.
    if (!text.includes('\\') && !this.isSecret(text)) return data;
    try {
      JSON.parse(text.replace(/^\uFEFF/, ''));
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

  private isSecret(name: string): boolean {
    const normalized = normalizeName(name);
    return this.words.some((word) => normalized.includes(word));
  }
}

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
