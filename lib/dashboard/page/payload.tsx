import type { VNode } from 'preact';
import type { PayloadView } from '../../admin/api/common.js';
import { formatBytes, formatCount } from './format.js';

export function Payload({ payload, title = 'Payload' }: { payload: PayloadView; title?: string }): VNode {
  const { text, encoding, bytes, truncated } = payload;
  return (
    <div>
      <h3>
        {title}
        {encoding === 'base64' && ' (binary, shown as base64)'}
        {truncated && ` (the start of ${formatBytes(bytes)})`}
      </h3>
      <pre tabIndex={0}>
        {encoding === 'hidden' || text === '' ? (
          <span class="dim">{encoding === 'hidden' ? 'This dashboard does not show payloads.' : 'Empty'}</span>
        ) : isJson(payload) ? (
          indentJson(text).map(highlight)
        ) : (
          text
        )}
      </pre>
    </div>
  );
}

/** The text for an editor. */
export function formatPayload(payload: PayloadView): string {
  return isJson(payload) ? indentJson(payload.text).join('') : payload.text;
}

/** Text must be shown whole and unchanged. An editor also turns mixed line ends into one kind. */
export function isEditable(payload: PayloadView): boolean {
  const { text, encoding, truncated } = payload;
  if (encoding !== 'utf8' || truncated) return false;
  return isJson(payload) || (!text.includes(redacted) && new Set(text.match(lineEnds)).size <= 1);
}

/** A text area has only line feeds. */
export function restoreLineEnds(edited: string, { text }: PayloadView): string {
  return edited.replace(lineEnds, text.match(lineEnds)?.[0] ?? '\n');
}

const lineEnds = /\r\n?|\n/g;

function isJson({ text, encoding, truncated }: PayloadView): boolean {
  if (encoding !== 'utf8') return false;
  if (truncated) return /^\s*[[{]\s*["[{\d]/.test(text);
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

const jsonTokens = /"(?:[^"\\]|\\.)*"?|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s"{}[\],:]+/g;
const maxIndent = 20;

/** Works on tokens instead of parsed values, so that numbers keep every digit and a truncated text can be shown. */
function indentJson(json: string): string[] {
  const tokens = json.match(jsonTokens) ?? [];
  let depth = 0;
  const newLine = (change: number): string => {
    depth = Math.max(0, depth + change);
    return `\n${'  '.repeat(Math.min(depth, maxIndent))}`;
  };
  return tokens.map((token) => {
    if (token === '{' || token === '[') return token + newLine(1);
    if (token === '}' || token === ']') return newLine(-1) + token;
    if (token === ',') return token + newLine(0);
    return token === ':' ? ': ' : token;
  });
}

function highlight(token: string, index: number, tokens: readonly string[]): VNode | string {
  if (tokens[index + 1] === ': ') return <span class="key">{token}</span>;
  return token === `"${redacted}"` ? <Redacted /> : token;
}

export const redacted = '[redacted]';

function Redacted(): VNode {
  return <span class="redacted">redacted</span>;
}

export function EventHeaders({ headers }: { headers: Readonly<Record<string, string>> }): VNode | null {
  const entries = Object.entries(headers);
  if (entries.length === 0) return null;
  return (
    <div>
      <h3>Headers</h3>
      <dl class="headers mono">
        {entries.map(([name, value]) => (
          <div key={name}>
            <dt class="key">{name}</dt>
            <dd>{value === redacted ? <Redacted /> : value}</dd>
          </div>
        ))}
      </dl>
    </div>
  );
}

/** Folds each run of frames from libraries and Node, so that the app's own frames stand out. */
export function Stack({ stack }: { stack: string }): VNode {
  const parts = stack.split(/((?:^ +at .*(?:node_modules|node:).*\n?){2,})/m);
  return (
    <div>
      <h3>Stack</h3>
      <div class="pre" tabIndex={0}>
        {parts.map((part, index) =>
          index % 2 === 0 ? (
            part
          ) : (
            <details key={index}>
              <summary>{formatCount(part.trimEnd().split('\n').length, 'frame')} in libraries</summary>
              {part}
            </details>
          ),
        )}
      </div>
    </div>
  );
}
