import { readFile } from 'node:fs/promises';
import { parse as parseYaml } from 'yaml';
import { errorText } from '../../core/errors/describe.js';
import type { AsyncApiDocument } from '../../asyncapi/create-document.js';
import { AsyncApiError } from '../../core/errors/stores-and-tools.js';
import { decodeTextFile } from '../../core/util/utf8.js';

/**
 * Reads an AsyncAPI 3 document, as JSON or YAML.
 * @throws AsyncApiError (STAN_ASYNCAPI)
 */
export async function readDocument(file: string): Promise<AsyncApiDocument> {
  let parsed: unknown;
  try {
    parsed = parse(decodeTextFile(await readFile(file)));
  } catch (error) {
    return failedTo(`read ${file}`)(error);
  }
  const version: unknown =
    typeof parsed === 'object' && parsed !== null ? (parsed as { asyncapi?: unknown }).asyncapi : undefined;
  if (typeof version === 'string' && /^3\.\d/.test(version)) return parsed as AsyncApiDocument;
  const got = typeof version === 'string' ? `, but of version ${version}: convert it first` : '';
  throw new AsyncApiError(`${file} is not an AsyncAPI 3 document${got}`);
}

function parse(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch (error) {
    if (text.trimStart().startsWith('{')) throw error;
    // Many AsyncAPI documents use YAML merge keys (`<<`).
    return parseYaml(text, { merge: true, logLevel: 'error' });
  }
}

/** Turns any failure into an error that prints as one line. */
export function failedTo(action: string): (cause: unknown) => never {
  return (cause) => {
    if (cause instanceof AsyncApiError) throw cause;
    const [reason = ''] = errorText(cause).split('\n', 1);
    throw new AsyncApiError(`cannot ${action}: ${reason}`, { cause });
  };
}
