/* The entry point nestjs-stan/asyncapi: generates AsyncAPI documents and finds breaking changes between them. */
export { createAsyncApiDocument } from './create-document.js';
export type {
  AsyncApiChannel,
  AsyncApiDocument,
  AsyncApiMessage,
  AsyncApiOperation,
  AsyncApiOptions,
} from './create-document.js';
export { findBreakingChanges } from './find-breaking-changes.js';
export type { BreakingChange } from './find-breaking-changes.js';
export type { JsonSchema } from './json-schema.js';
export { AsyncApiError } from '../core/errors/stores-and-tools.js';
