/** The advice for features that STAN lacks. The test harness runs STAN by default. */
export const jetStreamChoice = "driver: jetstream() (in a StanTestHarness also broker: 'jetstream')";

/** Whether a subject has a wildcard: `*` for one token between dots, or `>` at the end for all that follow. */
export function isPattern(subject: string): boolean {
  return /[*>]/.test(subject);
}

/** Whether a pattern matches a subject, or every subject of another pattern. Allocates nothing: publishes call it. */
export function covers(pattern: string, subject: string): boolean {
  for (let from = 0, at = 0; ;) {
    const to = tokenEnd(pattern, from);
    const end = tokenEnd(subject, at);
    const wildcard = to - from === 1 ? pattern[from] : '';
    if (wildcard === '>') return true;
    if (wildcard === '*') {
      if (end - at === 1 && subject[at] === '>') return false;
    } else {
      if (to - from !== end - at) return false;
      for (; from < to; from += 1, at += 1) if (pattern.charCodeAt(from) !== subject.charCodeAt(at)) return false;
    }
    if (to === pattern.length || end === subject.length) return to === pattern.length && end === subject.length;
    from = to + 1;
    at = end + 1;
  }
}

function tokenEnd(subject: string, from: number): number {
  const dot = subject.indexOf('.', from);
  return dot < 0 ? subject.length : dot;
}

/** Whether any subject matches both patterns. */
export function overlaps(one: string, other: string): boolean {
  const [tokens, others] = [one.split('.'), other.split('.')];
  for (const [index, token] of tokens.entries()) {
    const given = others[index];
    if (given === undefined) return false;
    if (token === '>' || given === '>') return true;
    if (token !== given && token !== '*' && given !== '*') return false;
  }
  return tokens.length === others.length;
}

/** Why a subject's wildcards are invalid; `undefined` if they are valid or absent. */
export function wildcardProblem(subject: string): string | undefined {
  const tokens = subject.split('.');
  const inside = tokens.find((token) => token.length > 1 && isPattern(token));
  if (inside !== undefined) return `a wildcard is a whole token between dots, and "${inside}" has one inside`;
  const isOpenInside = tokens.slice(0, -1).includes('>');
  return isOpenInside ? '">" matches all remaining tokens, so it must be the last one' : undefined;
}

/** Sorts patterns from the widest to the narrowest: `>` before `*` before a name. The first token that differs decides. */
export function compareWidth(one: string, other: string): number {
  const [tokens, others] = [one.split('.'), other.split('.')];
  for (let index = 0; index < Math.max(tokens.length, others.length); index += 1) {
    const difference = getRank(tokens[index]) - getRank(others[index]);
    if (difference !== 0) return difference;
  }
  return 0;
}

function getRank(token: string | undefined): number {
  if (token === '>') return 0;
  return token === '*' ? 1 : 2;
}
