import { covers } from '../../core/options/subject-patterns.js';
import { isValidSubject } from '../nats/subject.js';
import { unsupported } from './request-error.js';

/** Without `src`, it applies to all subjects. */
export interface TransformConfig {
  readonly src?: string;
  readonly dest?: string;
}

/** Maps subjects to other subjects. Source: nats-server 2.15.2 server/subject_transform.go. */
export class SubjectTransform {
  private readonly source: string;
  private readonly destination: string;

  /**
   * `createError` builds the error for an invalid subject.
   * @throws RequestError for functions such as `partition`, which are not supported
   */
  constructor({ src = '', dest = '' }: TransformConfig, createError: (reason: string) => Error) {
    this.source = src === '' ? '>' : src;
    this.destination = dest === '' ? '>' : dest;
    const wildcardCount = this.source.split('.').filter((token) => token === '*').length;
    if (!isValidSubject(this.source) || !isValidSubject(this.destination)) throw createError('invalid subject');
    for (const token of this.destination.split('.')) {
      const index = parseWildcardIndex(token);
      if (index === undefined && token.startsWith('{{')) throw unsupported(`the subject transform ${token}`);
      if (token === '*' || (index ?? 1) > Math.max(1, wildcardCount)) throw createError('invalid mapping destination');
    }
    if (this.source.endsWith('>') !== this.destination.endsWith('>')) throw createError('invalid subject');
  }

  /** Returns `undefined` if the subject does not match. */
  apply(subject: string): string | undefined {
    if (!covers(this.source, subject)) return undefined;
    if (this.destination === '>' || this.destination === this.source) return subject;
    const tokens = subject.split('.');
    const pattern = this.source.split('.');
    const wildcards = tokens.filter((_, index) => pattern[index] === '*');
    return this.destination
      .split('.')
      .flatMap((token) => {
        if (token === '>') return tokens.slice(pattern.length - 1);
        const index = parseWildcardIndex(token);
        return index === undefined ? token : (wildcards[index - 1] ?? '');
      })
      .join('.');
  }
}

/** The source wildcard that a token refers to: `$1` or `{{wildcard(1)}}`. */
function parseWildcardIndex(token: string): number | undefined {
  const [, short, long] = /^(?:\$(\d+)|\{\{\s*wildcard\(\s*(\d+)\s*\)\s*\}\})$/i.exec(token) ?? [];
  return short === undefined && long === undefined ? undefined : Number(short ?? long);
}
