import { StoreSchemaError } from '../errors/stores-and-tools.js';

/**
 * Fails the start of a store whose tables or collections have existed, but are gone.
 * @param startAfresh - the step that accepts the loss
 */
export function createDroppedError(schema: string, dropped: readonly string[], startAfresh: string): StoreSchemaError {
  const problem =
    `has lost records, because "${dropped.join('", "')}" ${dropped.length === 1 ? 'was' : 'were'} dropped, so events could be ` +
    `applied twice or be lost; restore a backup, or ${startAfresh} to start afresh without them. ` +
    'If a schema tool such as MikroORM is the cause, make it ignore this schema';
  return new StoreSchemaError(schema, 1, 1, { problem });
}
