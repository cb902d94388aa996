/** C0 and C1 control characters, line and paragraph separators, and bidirectional controls. */
// eslint-disable-next-line no-control-regex -- control characters are what it has to find
const unprintable = /[\u0000-\u001f\u007f-\u009f\u061c\u200e\u200f\u2028\u2029\u202a-\u202e\u2066-\u2069]/g;

/** Escapes untrusted text for one line of a log or terminal, so that it cannot inject lines or escape sequences. */
export function printable(text: string): string {
  return text.replace(unprintable, escape);
}

/** {@link printable} for a text of several lines, which keeps its line feeds and tabs. */
export function printableLines(text: string): string {
  return text.replace(unprintable, (character) => ('\n\t'.includes(character) ? character : escape(character)));
}

/** {@link printableLines} for a stack trace. Only frames start a new line, so the message cannot forge a log line. */
export function printableStack(stack: string): string {
  return printableLines(stack.replace(/\n(?! {4}at )/g, escape));
}

/** The escapes of JSON, so that escaped JSON stays valid. */
const shortEscapes: Readonly<Record<string, string>> = { '\n': '\\n', '\r': '\\r', '\t': '\\t' };

function escape(character: string): string {
  return shortEscapes[character] ?? `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;
}
