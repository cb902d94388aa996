import { Ajv } from 'ajv';
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';

const specification = JSON.parse(
  readFileSync(createRequire(import.meta.url).resolve('@asyncapi/specs/schemas/3.0.0.json'), 'utf8'),
) as object;

/** Validates a document against the JSON Schema of AsyncAPI 3.0.0. */
export const validateAsyncApi = new Ajv({
  strict: false,
  meta: false,
  validateSchema: false,
  allErrors: true,
  validateFormats: false,
}).compile(specification);
