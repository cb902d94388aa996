/* Finds the value that belongs to a secret name. Every pattern is linear, since the text comes from events. */
import { parseExactly } from './exact-json.js';

/** What replaces a secret value. */
export const redacted = '[redacted]';

export type IsSecret = (name: string) => boolean;

/** The part of a text that `replacement` stands for. */
interface Edit {
  readonly from: number;
  readonly to: number;
  readonly replacement: string;
}

/**
 * Hides secret fields of valid JSON, and the secrets within its strings. It edits the text: parsing and printing would round
 * long numbers, and overflow the stack on deep nesting.
 * @param removed - receives the hidden values
 */
export function redactJson(json: string, isSecret: IsSecret, removed: unknown[]): string {
  let result = '';
  let copiedUpTo = 0;
  const apply = ({ from, to, replacement }: Edit): number => {
    result += json.slice(copiedUpTo, from) + replacement;
    return (copiedUpTo = to);
  };
  for (let at = json.indexOf('"'); at >= 0; at = json.indexOf('"', at)) {
    const from = at;
    at = findStringEnd(json, from);
    const text = JSON.parse(json.slice(from, at)) as string;
    const shown = isSecret(text) ? redactText(text, isSecret, removed) : text;
    if (shown !== text) apply({ from, to: at, replacement: JSON.stringify(shown) });
    const value = findFieldValue(json, { name: text, from, to: at }, isSecret);
    if (value === undefined) continue;
    at = apply({ from: value, to: findValueEnd(json, value), replacement: `"${redacted}"` });
    removed.push(parseValue(json.slice(value, at)));
  }
  return result + json.slice(copiedUpTo);
}

/**
 * Hides the value after a secret name in any text: quoted JSON, a logged object, a form, header lines or XML.
 * @param removed - receives the hidden values
 */
export function redactText(text: string, isSecret: IsSecret, removed: unknown[]): string {
  let result = '';
  let copiedUpTo = 0;
  for (const { 0: match, 1: name = '', 2: quote = '', index } of text.matchAll(names)) {
    if (index < copiedUpTo) continue;
    const found = { name, from: index - quote.length, to: index + match.length };
    const edit =
      (isSecret(name) ? toEdit(text, skip(keyColumns, text, found.to), keyEnd) : undefined) ??
      (quote === '' ? findAfterBareName(text, found, isSecret) : findAfterQuotedName(text, found, quote, isSecret));
    if (edit === undefined || edit.to === edit.from) continue;
    result += text.slice(copiedUpTo, edit.from) + edit.replacement;
    copiedUpTo = edit.to;
    removed.push(parseValue(text.slice(edit.from, edit.to)));
  }
  return result + text.slice(copiedUpTo);
}

/** JSON, or else a text without its quotes. */
export function parseValue(text: string): unknown {
  try {
    return parseExactly(text.trim());
  } catch {
    const quote = readQuote(text, 0) ?? '';
    return text.slice(quote.length, text.endsWith(quote) ? text.length - quote.length : undefined);
  }
}

/** A word and its closing quote, which has backslashes in JSON that is quoted in JSON. */
const names = /([\w.%-]+)(\\*["'])?/g;

/** Postgres reports a violated constraint as `Key (token, "userId")=(…) already exists`, and does not escape the values. */
const keyColumns = /[\w\\":, )]{0,200}\)=\(/y;
const keyEnd = /\) (?:already exists|conflicts with|is (?:not present|still referenced|duplicated))/g;

/** A name, and its position including its quotes. */
interface Name {
  readonly name: string;
  readonly from: number;
  readonly to: number;
}

const assignment = /\s*(?:=>|[:=])\s*/y;
const valueField = /\s*,\s*(\\*["']|)values?\1\s*:\s*/iy;
const nameField = /\s*,\s*\\*["']?(?:name|key)\\*["']?\s*:\s*\\*["']([\w.-]+)/iy;
const nextItem = /\s*,\s*(?=\\*["'[])/y;

/** Also reads lists of headers: `["Cookie", "…"]`, and `{ "name": "Cookie", "value": "…" }` in either order. */
function findFieldValue(text: string, { name, from, to }: Name, isSecret: IsSecret): number | undefined {
  if (isSecret(name)) {
    const value = skip(assignment, text, to);
    if (value !== undefined || !/^[\w.-]+$/.test(name)) return value;
    const isItem = /[[,]\s*$/.test(text.slice(Math.max(0, from - 80), from));
    return skip(valueField, text, to) ?? (isItem ? skip(nextItem, text, to) : undefined);
  }
  const value = /^value$/i.test(name) ? skip(assignment, text, to) : undefined;
  if (value === undefined || readQuote(text, value) === undefined) return undefined;
  nameField.lastIndex = findStringEnd(text, value);
  return isSecret(nameField.exec(text)?.[1] ?? '') ? value : undefined;
}

const multipartBody = /\r?\n\r?\n/y;

function findAfterQuotedName(text: string, name: Name, quote: string, isSecret: IsSecret): Edit | undefined {
  const value = findFieldValue(text, name, isSecret);
  if (value !== undefined) return toFieldEdit(text, value, quote);
  return isSecret(name.name) ? toEdit(text, skip(multipartBody, text, name.to), /\r?\n--/g) : undefined;
}

const equals = /\]? ?=(?!=)>? ?/y;
/** Without a space, it is rather a subject such as `password:reset`, or a line of a stack. */
const colon = /:(?:[ \t]+|(?=["'[{]))/y;
const parameterEnd = /[\s"&;]|[',)]{1,3}(?:[\s;]|$)/g;
/** A header's value may have spaces, and a cookie header has several pairs. */
const phraseEnd = /[\r\n]|,\s|[)}]{1,3}(?![^\s,;])|;(?! ?[\w.-]{1,64}=)/g;

function findAfterBareName(text: string, name: Name, isSecret: IsSecret): Edit | undefined {
  // `TokenExpiredError: jwt expired` names a class.
  if (!isSecret(name.name) || /(?:Error|Exception)$/.test(name.name)) {
    const value = name.name === 'value' ? findFieldValue(text, name, isSecret) : undefined;
    return value === undefined ? undefined : toFieldEdit(text, value, '');
  }
  const isTag = text[name.to] === '>' && /<(?:\w+:)?$/.test(text.slice(Math.max(0, name.from - 20), name.from));
  if (isTag) return toEdit(text, name.to + 1, /<\//g);
  const parameter = skip(equals, text, name.to);
  const value = parameter ?? skip(colon, text, name.to);
  if (value === undefined) return undefined;
  if (readQuote(text, value) !== undefined || /^[[{]/.test(text.charAt(value))) return toFieldEdit(text, value, '');
  return toEdit(text, value, parameter === undefined ? phraseEnd : parameterEnd);
}

function toFieldEdit(text: string, from: number, defaultQuote: string): Edit {
  const quote = readQuote(text, from) ?? defaultQuote;
  return { from, to: findValueEnd(text, from), replacement: quote + redacted + quote };
}

function toEdit(text: string, from: number | undefined, end: RegExp): Edit | undefined {
  if (from === undefined) return undefined;
  end.lastIndex = from;
  return { from, to: end.exec(text)?.index ?? text.length, replacement: redacted };
}

/** The position after a sticky pattern, if it matches at `at`. */
function skip(pattern: RegExp, text: string, at: number): number | undefined {
  pattern.lastIndex = at;
  return pattern.test(text) ? pattern.lastIndex : undefined;
}

/** Four levels of JSON within JSON put 15 backslashes before a quote. */
const openingQuote = /\\{0,15}["']/y;

function readQuote(text: string, at: number): string | undefined {
  const end = skip(openingQuote, text, at);
  return end === undefined ? undefined : text.slice(at, end);
}

/** A string that was cut off ends with the text. */
function findStringEnd(text: string, start: number): number {
  const quote = readQuote(text, start) ?? '"';
  const mark = quote.at(-1);
  let backslashes = 0;
  for (let at = start + quote.length; at < text.length; at += 1) {
    // Each level of quoting doubles the backslashes that belong to the string.
    if (text[at] === mark && backslashes % (2 * quote.length) === quote.length - 1) return at + 1;
    backslashes = text[at] === '\\' ? backslashes + 1 : 0;
  }
  return text.length;
}

function findValueEnd(text: string, start: number): number {
  let depth = 0;
  let at = start;
  while (at < text.length) {
    const character = text.charAt(at);
    if (depth === 0 && ',]} \t\r\n'.includes(character)) break;
    if ('[{'.includes(character)) depth += 1;
    if (']}'.includes(character)) depth -= 1;
    const isString = readQuote(text, at) !== undefined;
    at = isString ? findStringEnd(text, at) : at + 1;
    if (depth === 0 && (isString || ']}'.includes(character))) break;
  }
  return at;
}
