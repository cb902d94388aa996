import { getIssueMessage } from './issue-message.js';

/**
 * Formats the `errors` of a validation response as "path: message; …", or returns an empty string. It takes a list of
 * issues, or messages by field. Only known properties of an issue are read, since others hold the rejected value.
 */
export function describeInvalidFields(errors: unknown): string {
  if (!isRecord(errors)) return '';
  // A ZodError, and Zod's flattened and treeified errors, have their issues one level down.
  const issues =
    [
      errors['name'] === 'ZodError' && errors['issues'],
      errors['fieldErrors'],
      'errors' in errors && errors['properties'],
    ].find(isRecord) ?? errors;
  const lines =
    Array.isArray(issues) || isSingleIssue(issues)
      ? listIssues(issues, [])
      : Object.entries(issues).flatMap(([field, issue]) => listIssues(issue, [field]));
  const shown = lines.slice(0, maxIssues).map((line) => line.slice(0, maxIssueLength));
  if (lines.length > maxIssues) shown.push(`and ${lines.length - maxIssues} more`);
  return shown.join('; ');
}

const maxIssues = 10;
const maxIssueLength = 180;

/** Also ends the walk through an error that contains itself. */
const maxDepth = 16;

type Fields = Readonly<Record<string, unknown>>;

function listIssues(issue: unknown, parent: readonly string[], depth = 0): string[] {
  if (typeof issue === 'string') return [parent.length === 0 ? issue : `${parent.join('.')}: ${issue}`];
  if (!isRecord(issue) || depth === maxDepth) return [];
  if (Array.isArray(issue)) return issue.flatMap((item) => listIssues(item, parent, depth + 1));
  const path = [...parent, ...getPath(issue)];
  const { message, messages, error, errors, constraints, children } = issue;
  const shown = typeof message === 'string' ? getIssueMessage(issue as { readonly message: string }) : message;
  const own = shown ?? messages ?? error ?? errors ?? (isRecord(constraints) ? Object.values(constraints) : []);
  const lines = [own, children].flatMap((part) => listIssues(part, path, depth + 1));
  return lines.length === 0 && path.length > 0 ? [path.join('.')] : lines;
}

/** In Standard Schema, a segment of a path may be an object with a `key`. */
function getPath({ path, property, field, instancePath }: Fields): string[] {
  return [path ?? property ?? field ?? instancePath]
    .flat()
    .map((segment: unknown) => (isRecord(segment) ? segment['key'] : segment))
    .filter((key) => (typeof key === 'string' && key !== '') || typeof key === 'number')
    .map(String);
}

function isSingleIssue(errors: Fields): boolean {
  return getPath(errors).length > 0 && (typeof errors['message'] === 'string' || 'value' in errors);
}

function isRecord(value: unknown): value is Fields {
  return typeof value === 'object' && value !== null;
}
