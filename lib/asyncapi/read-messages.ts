import { AsyncApiError } from '../core/errors/stores-and-tools.js';
import { isRecord } from '../core/payload/differences.js';
import type { AsyncApiDocument, AsyncApiOperation } from './create-document.js';
import { listRefs, resolvePointer } from './json-schema.js';
import type { JsonSchema } from './json-schema.js';
import type { SchemaInDocument } from './schema-inclusion.js';

/**
 * The messages of a document by subject. Follows references wherever AsyncAPI 3 allows them, since hand-written
 * documents use all of its forms.
 * @throws AsyncApiError if a part is malformed, missing or in another file
 */
export function readMessages(document: AsyncApiDocument, { action, kind }: MessageFilter): Map<string, Message[]> {
  const bySubject = new Map<string, Message[]>();
  for (const [operationName, entry] of getEntries(document.operations, 'operations', 'the document')) {
    const at = `operations.${operationName}`;
    const operation = dereference(document, entry, at);
    const isRequest = operation['reply'] !== undefined;
    if (operation['action'] !== action || isRequest === (kind === 'event')) continue;
    const channel = resolveRef(document, operation['channel'], `${at}.channel`);
    // A channel whose address is only known at run time is identified by its name.
    const subject = channel['address'] ?? getRefName(operation['channel']) ?? operationName;
    if (typeof subject !== 'string') throw createTypeError(`the channel of ${at}`, 'an address', subject);
    const messages = bySubject.getOrInsertComputed(subject, () => []);
    const parts =
      kind === 'reply' ? getReplies(document, operation, at) : getMessages(document, operation, channel, at);
    for (const [name, message] of parts) {
      const schema = (message['payload'] ?? {}) as JsonSchema;
      assertBundled(document, schema, `the payload of ${JSON.stringify(name)}`);
      const code = message['x-error-code'];
      const errorCode = kind === 'reply' && typeof code === 'string' ? code : undefined;
      messages.push({ name, document, schema, version: message['x-schema-version'], errorCode });
    }
  }
  return bySubject;
}

/** Selects the messages of one kind of operation. For a reply, `action` is that of its request. */
export interface MessageFilter {
  readonly action: AsyncApiOperation['action'];
  readonly kind: 'event' | 'request' | 'reply';
}

export interface Message extends SchemaInDocument {
  readonly name: string;
  /** Which version of the event it is, if the document says so. */
  readonly version: unknown;
  /** Set for a declared error of a request. */
  readonly errorCode: string | undefined;
}

/** An object of a document, which may be hand-written. In this file, `at` is its location for error messages. */
type Part = Readonly<Record<string, unknown>>;

function getReplies(document: AsyncApiDocument, operation: Part, operationAt: string): [string, Part][] {
  const at = `${operationAt}.reply`;
  const reply = dereference(document, operation['reply'], at);
  const channel = reply['channel'] === undefined ? {} : resolveRef(document, reply['channel'], `${at}.channel`);
  return getMessages(document, reply, channel, at);
}

/** An operation without `messages` covers all messages of its channel. */
function getMessages(document: AsyncApiDocument, { messages }: Part, channel: Part, at: string): [string, Part][] {
  if (messages === undefined)
    return getEntries(channel['messages'], 'messages', `the channel of ${at}`).map(([name, entry]) => [
      getRefName(entry) ?? name,
      dereference(document, entry, `messages.${name}`),
    ]);
  if (!Array.isArray(messages)) throw createTypeError(`${at}.messages`, 'a list', messages);
  return messages.map((reference) => {
    const ref = getRef(reference);
    if (ref === undefined) throw createTypeError(`${at}.messages`, 'a $ref', reference);
    const entry = resolvePointer(document, ref);
    if (entry === undefined) throw createRefError(document, ref, `${at}.messages`);
    const name = getRefName(entry) ?? getRefName(reference) ?? ref;
    return [name, dereference(document, entry, `a message of the channel of ${at}`)];
  });
}

/** The entries of an optional map, such as the `operations` of a document. */
function getEntries(map: unknown, name: string, at: string): [string, Part][] {
  if (map === undefined) return [];
  if (!isRecord(map)) throw createTypeError(`${at}, ${JSON.stringify(name)}`, 'an object', map);
  return Object.entries(map).map(([key, entry]) => {
    if (!isRecord(entry)) throw createTypeError(`${name}, ${JSON.stringify(key)}`, 'an object', entry);
    return [key, entry];
  });
}

/** A schema in another file may have changed, and cannot be compared. */
function assertBundled(document: AsyncApiDocument, schema: JsonSchema, at: string): void {
  // The loop also visits the references that it adds.
  const refs = new Set(listRefs(schema));
  for (const ref of refs) {
    if (!ref.startsWith('#')) throw createRefError(document, ref, at);
    for (const next of listRefs(resolvePointer(document, ref))) refs.add(next);
  }
}

/** Like `dereference()`, for a value that must be a reference. */
function resolveRef(document: AsyncApiDocument, reference: unknown, at: string): Part {
  if (getRef(reference) === undefined) throw createTypeError(at, 'a $ref', reference);
  return dereference(document, reference, at);
}

/** Follows a chain of references to its end. */
function dereference(document: AsyncApiDocument, value: unknown, at: string): Part {
  const seen = new Set<string>();
  let part = value;
  for (let ref = getRef(part); ref !== undefined; ref = getRef(part)) {
    part = seen.has(ref) ? undefined : resolvePointer(document, ref);
    if (part === undefined) throw createRefError(document, ref, at);
    seen.add(ref);
  }
  if (!isRecord(part)) throw createTypeError(at, 'an object', part);
  return part;
}

function getRef(value: unknown): string | undefined {
  const ref = isRecord(value) ? value['$ref'] : undefined;
  return typeof ref === 'string' ? ref : undefined;
}

/** The last segment of a reference. */
function getRefName(value: unknown): string | undefined {
  return getRef(value)?.split('/').at(-1);
}

function createRefError(document: AsyncApiDocument, ref: string, at: string): AsyncApiError {
  const reference = `${at} refers to ${JSON.stringify(ref)}`;
  if (!ref.startsWith('#')) return new AsyncApiError(`${reference}, another file: bundle the document into one first`);
  if (ref.startsWith('#/components/') && !isRecord(document.components))
    return createTypeError('the document, "components"', 'an object', document.components);
  return new AsyncApiError(`${reference}, which the document does not have`);
}

function createTypeError(at: string, expected: string, received: unknown): AsyncApiError {
  const shown = received === undefined ? 'nothing' : JSON.stringify(received).slice(0, 60);
  return new AsyncApiError(`${at}: ${expected} is expected, got ${shown}`);
}
