import { isError } from './describe.js';

/**
 * For an unexpected token, `JSON.parse()` quotes the text around it, so that error is replaced and not kept as a cause. Its
 * other errors give only a position.
 */
export function withoutQuotedJson(error: unknown): unknown {
  const isQuoting =
    isError(error) && error.name === 'SyntaxError' && /"(?:\.{3})? is not valid JSON$/.test(error.message);
  return isQuoting ? new SyntaxError('Unexpected token in JSON') : error;
}
