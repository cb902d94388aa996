/**
 * The message of a validator's issue. The default messages of valibot, arktype 2 and zod 3's enums quote the rejected value, so
 * they are composed anew from the expectation. A message that the app has written stays.
 */
export function getIssueMessage(issue: { readonly message: string }): string {
  if (isArkError(issue)) return describeArkError(issue);
  const { message, expected, received, code } = issue as ReceivedIssue;
  if (code === 'invalid_enum_value') return withoutSuffix(message, `, received '${String(received)}'`);
  // A missing value is worth reporting.
  if (typeof received !== 'string' || received === 'undefined' || !/^Invalid [^:]+: /.test(message)) return message;
  return withoutSuffix(message, typeof expected === 'string' ? ` but received ${received}` : `: Received ${received}`);
}

/** An issue of valibot or zod. */
interface ReceivedIssue {
  readonly message: string;
  readonly expected?: unknown;
  readonly received?: unknown;
  readonly code?: unknown;
}

interface ArkError {
  readonly code: string;
  readonly message: string;
  /** The message without its path. */
  readonly problem: string;
  readonly expected: string;
  readonly propString: string;
  /** The branches of a union, or the constraints of an intersection. */
  readonly errors?: readonly ArkError[];
}

function isArkError(issue: object): issue is ArkError {
  return 'propString' in issue && 'problem' in issue && typeof issue.problem === 'string';
}

function describeArkError(error: ArkError): string {
  const { code, message, problem, expected, errors = [] } = error;
  const replaceProblem = (text: string): string => message.replace(problem, () => text);
  if (code === 'union') {
    const branches = errors.map((branch, index) =>
      branch.propString === errors[index - 1]?.propString
        ? getExpectation(branch)
        : `${branch.propString} must be ${getExpectation(branch)}`.trimStart(),
    );
    return problem.includes(' (was ') ? replaceProblem(branches.join(' or ')) : message;
  }
  const isDefault =
    code === 'intersection'
      ? problem.endsWith(`) must be...\n${expected}`)
      : problem.startsWith(`must be ${expected} (`) || problem.startsWith('SyntaxError: ');
  return isDefault && code !== 'required' ? replaceProblem(`must be ${getExpectation(error)}`) : message;
}

function getExpectation({ code, expected, errors }: ArkError): string {
  return errors === undefined ? expected : errors.map(getExpectation).join(code === 'union' ? ' or ' : ' and ');
}

function withoutSuffix(text: string, suffix: string): string {
  return text.endsWith(suffix) ? text.slice(0, -suffix.length) : text;
}
