import { getCauseChain } from '../../core/errors/cause-chain.js';

/* The subset of the official driver that the store uses. These methods exist in every version since 3.6. */

export interface MongoSession {
  /** The driver creates a new object for each transaction. */
  readonly transaction?: unknown;
  readonly clientOptions?: MongoAddress;
  readonly hasEnded?: boolean;
  readonly loadBalanced?: boolean;
  readonly id?: unknown;
  readonly snapshotEnabled?: boolean;
  readonly supports?: { readonly causalConsistency: boolean };
  startTransaction(options: object): void;
  inTransaction(): boolean;
  commitTransaction(): Promise<unknown>;
  abortTransaction(...options: unknown[]): Promise<unknown>;
  withTransaction(work: () => Promise<unknown>): Promise<unknown>;
  endSession(): Promise<unknown>;
}

/** Part of a client's parsed options. */
export interface MongoAddress {
  readonly srvHost?: string;
  readonly hosts?: readonly { toString(): string }[];
}

export interface MongoDatabase {
  admin(): { command(command: object): Promise<MongoDocument> };
  command(command: object, options?: object): Promise<MongoDocument>;
  collection(name: string, options: object): MongoCollection;
  createCollection(name: string): Promise<unknown>;
  aggregate(pipeline: readonly object[], options: object): MongoCursor;
}

export interface MongoCollection {
  readonly collectionName: string;
  createIndex(keys: object, options?: object): Promise<unknown>;
  indexExists(name: string, options?: object): Promise<boolean>;
  bulkWrite(operations: readonly object[], options?: object): Promise<unknown>;
  find(filter: object, options?: object): MongoCursor;
  findOne(filter: object, options?: object): Promise<MongoDocument | null>;
  findOneAndUpdate(filter: object, update: object, options?: object): Promise<MongoDocument | null>;
  findOneAndDelete(filter: object, options?: object): Promise<MongoDocument | null>;
  aggregate(pipeline: readonly object[], options?: object): MongoCursor;
  insertOne(document: object, options?: object): Promise<unknown>;
  insertMany(documents: readonly object[], options?: object): Promise<unknown>;
  updateOne(filter: object, update: object, options?: object): Promise<MongoCounts>;
  updateMany(filter: object, update: object, options?: object): Promise<MongoCounts>;
  deleteOne(filter: object, options?: object): Promise<MongoCounts>;
  deleteMany(filter: object, options?: object): Promise<MongoCounts>;
}

export interface MongoCursor {
  sort(keys: object): MongoCursor;
  limit(count: number): MongoCursor;
  toArray(): Promise<MongoDocument[]>;
}

export type MongoDocument = Readonly<Record<string, unknown>>;

interface MongoCounts {
  readonly matchedCount: number;
  readonly modifiedCount: number;
  readonly upsertedCount: number;
  readonly deletedCount: number;
}

/** Overrides the client's BSON options, so that numbers are read as numbers and binary data as buffers. */
export const readAs = {
  promoteValues: true,
  promoteLongs: true,
  promoteBuffers: true,
  useBigInt64: false,
  ignoreUndefined: false,
  readPreference: 'primary',
};

/**
 * @param timeoutMs - for background work, which must not hang: the server ends an operation after this long, and the driver
 * closes a connection that stays silent
 */
export function getCollection(database: unknown, name: string, timeoutMs?: number): MongoCollection {
  const collection = (database as MongoDatabase).collection(name, readAs);
  if (timeoutMs === undefined) return collection;
  // A collection does not pass these options on to its operations.
  const limit = (options?: object): object => ({
    maxTimeMS: timeoutMs,
    socketTimeoutMS: timeoutMs + 1_000,
    ...options,
  });
  return {
    collectionName: collection.collectionName,
    createIndex: (keys, options) => collection.createIndex(keys, limit(options)),
    indexExists: (index, options) => collection.indexExists(index, limit(options)),
    bulkWrite: (operations, options) => collection.bulkWrite(operations, limit(options)),
    find: (filter, options) => collection.find(filter, limit(options)),
    findOne: (filter, options) => collection.findOne(filter, limit(options)),
    findOneAndUpdate: (filter, update, options) => collection.findOneAndUpdate(filter, update, limit(options)),
    findOneAndDelete: (filter, options) => collection.findOneAndDelete(filter, limit(options)),
    aggregate: (pipeline, options) => collection.aggregate(pipeline, limit(options)),
    insertOne: (document, options) => collection.insertOne(document, limit(options)),
    insertMany: (documents, options) => collection.insertMany(documents, limit(options)),
    updateOne: (filter, update, options) => collection.updateOne(filter, update, limit(options)),
    updateMany: (filter, update, options) => collection.updateMany(filter, update, limit(options)),
    deleteOne: (filter, options) => collection.deleteOne(filter, limit(options)),
    deleteMany: (filter, options) => collection.deleteMany(filter, limit(options)),
  };
}

/** The error and its causes, since app code may have wrapped the driver's error. */
function listCauses(error: unknown): object[] {
  return getCauseChain(error).filter((link) => typeof link === 'object' && link !== null);
}

/** A client with `promoteValues: false` leaves the code as an `Int32`. */
export function hasCode(error: unknown, ...codes: readonly number[]): boolean {
  return listCauses(error).some((link) => {
    const { code } = link as { code?: { valueOf?(): unknown } | null };
    return codes.includes(code?.valueOf?.() as number);
  });
}

export const namespaceExists = 48;
export const noSuchTransaction = 251;
export const duplicateKey = 11_000;

/** Returns a rejection handler that rethrows every error with another code. */
export function ignoreCode(...codes: readonly number[]): (error: unknown) => void {
  return (error) => {
    if (!hasCode(error, ...codes)) throw error;
  };
}

/** Finds none for a user who may not list collections. */
export async function findMissingCollections(database: MongoDatabase, names: readonly string[]): Promise<string[]> {
  if (names.length === 0) return [];
  const command = { listCollections: 1, nameOnly: true, filter: { name: { $in: names } } };
  const reply = await database.command(command).catch(ignoreCode(unauthorized));
  const found = (reply?.['cursor'] as { readonly firstBatch?: readonly MongoDocument[] } | undefined)?.firstBatch;
  return found === undefined ? [] : names.filter((name) => !found.some((collection) => collection['name'] === name));
}

/** A duplicate key among the store's own records means that another transaction was faster, so this one is retried. */
export function loseRace(error: unknown): never {
  const { addErrorLabel } = error as { addErrorLabel?: (label: string) => void };
  if (hasCode(error, duplicateKey)) addErrorLabel?.call(error, 'TransientTransactionError');
  throw error;
}

/** `TransientTransactionError` allows retrying the transaction, `UnknownTransactionCommitResult` only the commit. */
export function hasLabel(error: unknown, label: string): boolean {
  return listCauses(error).some((link) => {
    const { hasErrorLabel } = link as { hasErrorLabel?: (label: string) => boolean };
    return hasErrorLabel?.call(link, label) ?? false;
  });
}

/**
 * Detects network errors by name, because the driver labels only the first error when several connections break at
 * once.
 */
export function isUnreachable(error: unknown): boolean {
  const namePattern = /^Mongo(Network|ServerSelection|PoolCleared|Topology)/;
  return listCauses(error).some((link) => namePattern.test((link as { name?: string }).name ?? ''));
}

/** The server's error code for a missing privilege. */
export const unauthorized = 13;
