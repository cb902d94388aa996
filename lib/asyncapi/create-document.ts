import type { INestApplicationContext } from '@nestjs/common';
import { isDeepStrictEqual } from 'node:util';
import { isClass, isStandardSchema } from '../core/payload/checkers.js';
import type { ContractRules } from '../core/payload/contract-rules.js';
import type { RequestPart, RequestRules } from '../core/payload/request-rules.js';
import type { PayloadSchema } from '../core/payload/schemas.js';
import { AsyncApiError } from '../core/errors/stores-and-tools.js';
import { isPattern } from '../core/options/subject-patterns.js';
import type { StanRequestContract } from '../core/options/request-contracts.js';
import type { StanSubscriptionOptions } from '../core/options/subscription.js';
import { listSentRequests, readAppMetadata } from './app-metadata.js';
import type { AppMetadata, RequestInfo } from './app-metadata.js';
import { loadClassSchemas } from './class-schemas.js';
import { embed, pointerTo, toJsonSchema, withVersion } from './json-schema.js';
import type { ClassSchemas, Definitions, JsonSchema } from './json-schema.js';

/**
 * Generates an AsyncAPI 3.0.0 document for an app, with a `receive` operation for each handler and `send` operations
 * for each client's contracts. The operation of a request has a `reply`. The app need not run: `preview: true` is enough. The output is deterministic.
 * @throws AsyncApiError (STAN_ASYNCAPI_FAILED): rejects with it if a payload cannot be converted to JSON Schema
 * @publicApi
 */
export async function createAsyncApiDocument(
  app: INestApplicationContext,
  options: AsyncApiOptions,
): Promise<AsyncApiDocument> {
  return (await describeApp(app, options)).document;
}

/**
 * The parts of a document that cannot be read from the app.
 * @publicApi
 */
export interface AsyncApiOptions {
  /** The `title` and `version` of the document, and an optional `description`. */
  readonly info: { readonly title: string; readonly version: string; readonly description?: string };
  /** The `servers` object of AsyncAPI 3. */
  readonly servers?: Readonly<
    Record<string, { readonly host: string; readonly protocol: string; readonly description?: string }>
  >;
  /** Contracts of clients that no `StanModule` registers, by the client's name. */
  readonly clients?: Readonly<Record<string, { readonly definition: unknown } | StanRequestContract>>;
  /** The server's defaults for its handlers (`ServerStan`'s option `subscription`), for their queue group. */
  readonly defaults?: StanSubscriptionOptions;
}

/**
 * An AsyncAPI 3.0.0 document, as {@link createAsyncApiDocument} writes it.
 * @publicApi
 */
export interface AsyncApiDocument {
  readonly asyncapi: '3.0.0';
  readonly info: AsyncApiOptions['info'];
  readonly servers?: AsyncApiOptions['servers'];
  readonly channels: Readonly<Record<string, AsyncApiChannel>>;
  readonly operations: Readonly<Record<string, AsyncApiOperation>>;
  readonly components: {
    readonly messages: Readonly<Record<string, AsyncApiMessage>>;
    readonly schemas: Readonly<Record<string, JsonSchema>>;
  };
}

/** A subject in an AsyncAPI document. @publicApi */
export interface AsyncApiChannel {
  readonly address: string;
  /** For a wildcard subject, one parameter per wildcard. */
  readonly parameters?: Readonly<Record<string, object>>;
  readonly messages: Readonly<Record<string, { readonly $ref: string }>>;
}

/** An AsyncAPI operation: the service sends or receives on a subject. @publicApi */
export interface AsyncApiOperation {
  readonly action: 'send' | 'receive';
  readonly channel: { readonly $ref: string };
  readonly messages: readonly { readonly $ref: string }[];
  /** Only for a request. */
  readonly reply?: Pick<AsyncApiOperation, 'channel' | 'messages'>;
  readonly bindings?: { readonly nats: { readonly queue: string } };
  readonly title?: string;
}

/** A payload's schema and its version in an AsyncAPI document. @publicApi */
export interface AsyncApiMessage {
  readonly name: string;
  readonly contentType: 'application/json';
  readonly payload: JsonSchema | { readonly $ref: string };
  readonly 'x-schema-version': number;
  /** Set if the message is a declared error of a request. */
  readonly 'x-error-code'?: string;
}

/** A payload without a schema: it has only a compile-time type, or its handler has no contract. */
export interface OpenPayload {
  readonly subject: string;
  readonly reason: string;
}

/** Like {@link createAsyncApiDocument}, and also lists the payloads without a schema. */
export async function describeApp(
  app: INestApplicationContext,
  options: AsyncApiOptions,
): Promise<{
  readonly document: AsyncApiDocument;
  readonly open: readonly OpenPayload[];
  readonly unreadClients: number;
}> {
  const metadata = withClients(readAppMetadata(app, options.defaults ?? {}), options.clients ?? {});
  const writer = new DocumentWriter(hasClasses(metadata) ? await loadClassSchemas() : undefined);
  for (const handler of metadata.handlers) writer.addHandler(handler);
  for (const client of metadata.clients) writer.addClient(client);
  for (const request of metadata.requests) writer.addRequest(request);
  return { document: writer.write(options), open: writer.open, unreadClients: metadata.unreadClients };
}

function withClients(metadata: AppMetadata, more: NonNullable<AsyncApiOptions['clients']>): AppMetadata {
  const [clients, requests] = [[...metadata.clients], [...metadata.requests]];
  for (const [name, contract] of Object.entries(more))
    if ('definition' in contract) clients.push({ name, contract: contract.definition as ContractRules });
    else requests.push(...listSentRequests(name, contract));
  return { ...metadata, clients, requests };
}

function hasClasses({ handlers, clients, requests }: AppMetadata): boolean {
  const ofEvents = [...handlers, ...clients]
    .flatMap(({ contract }) => contract ?? [])
    .flatMap((contract) => contract.subjects.flatMap((subject) => contract.getVersions(subject)))
    .map(({ schema }) => schema);
  const ofRequests = requests.flatMap(({ rules: { schemas } }) => [
    schemas.request,
    schemas.reply,
    ...Object.values(schemas.errors ?? {}),
  ]);
  return [...ofEvents, ...ofRequests].some((schema) => isClass(schema) && !isStandardSchema(schema));
}

/** Collects channels, operations, messages and schemas. */
class DocumentWriter {
  readonly open: OpenPayload[] = [];
  private readonly channels = new Map<string, Address & { readonly messages: Map<string, string> }>();
  private readonly channelIds = new Map<string, string>();
  private readonly operations = new Map<string, AsyncApiOperation>();
  private readonly messages = new Map<string, AsyncApiMessage>();
  private readonly schemas: Definitions = new Map();
  /** The channel of all replies. */
  private inboxId: string | undefined;

  constructor(private readonly classes: ClassSchemas | undefined) {}

  addHandler(metadata: AppMetadata['handlers'][number]): void {
    const { subject, handler, queueGroup, contract } = metadata;
    if (isPattern(subject) && contract !== undefined) {
      for (const fitting of contract.subjects) this.addHandler({ ...metadata, subject: fitting });
      return;
    }
    if (contract === undefined) this.open.push({ subject, reason: `${handler} has no contract` });
    const count = contract?.getVersions(subject).length ?? 1;
    const refs = Array.from({ length: count }, (_, index) => this.addMessage(subject, contract, index + 1));
    this.addOperation(`receive.${handler}.${toId(subject)}`, {
      action: 'receive',
      channel: this.channelRef(subject),
      messages: refs,
      title: handler,
      ...(queueGroup !== undefined && { bindings: { nats: { queue: queueGroup } } }),
    });
  }

  addClient({ name, contract, isRepeat }: AppMetadata['clients'][number]): void {
    for (const subject of contract.subjects) {
      const newest = this.addMessage(subject, contract, contract.getVersions(subject).length);
      const operation = { action: 'send', channel: this.channelRef(subject), messages: [newest] } as const;
      this.addOperation(`send.${name}.${toId(subject)}`, operation, isRepeat);
    }
  }

  addRequest({ action, name, queueGroup, rules, isRepeat }: RequestInfo): void {
    const { subject } = rules;
    const channel = this.getChannelId(subject);
    const inbox = (this.inboxId ??= this.addChannel('inbox', inboxAddress));
    const operation: AsyncApiOperation = {
      action,
      channel: this.channelRef(subject),
      messages: [this.addRequestMessage(channel, rules, 'request')],
      reply: {
        channel: { $ref: `#/channels/${inbox}` },
        messages: [this.addRequestMessage(inbox, rules, 'reply'), ...this.addErrorMessages(inbox, rules)],
      },
      ...(action === 'receive' && { title: name }),
      ...(queueGroup !== undefined && { bindings: { nats: { queue: queueGroup } } }),
    };
    this.addOperation(`${action}.${name}.${toId(subject)}`, operation, isRepeat);
  }

  write({ info, servers }: AsyncApiOptions): AsyncApiDocument {
    const channels = [...this.channels].map(([id, { messages, ...address }]) => {
      const refs = [...messages].map(([key, name]) => [key, { $ref: `#/components/messages/${name}` }] as const);
      return [id, { ...address, messages: sorted(refs) }] as const;
    });
    return sortKeys({
      asyncapi: '3.0.0',
      info,
      ...(servers !== undefined && { servers }),
      channels: sorted(channels),
      operations: sorted([...this.operations]),
      components: { messages: sorted([...this.messages]), schemas: sorted([...this.schemas]) },
    }) as AsyncApiDocument;
  }

  private addMessage(subject: string, contract: ContractRules | undefined, number: number): { $ref: string } {
    const id = this.getChannelId(subject);
    const version = contract?.getVersions(subject)[number - 1];
    const finish = (schema: JsonSchema): JsonSchema =>
      contract === undefined || contract.getVersions(subject).length === 1
        ? schema
        : withVersion(schema, contract.versionField, number);
    return this.addToChannel(id, subject, this.addSchema(subject, `${id}.v${number}`, version?.schema, finish), number);
  }

  private addRequestMessage(channel: string, { subject, schemas }: RequestRules, part: RequestPart): { $ref: string } {
    const wanted = `${this.getChannelId(subject)}.${part}`;
    return this.addToChannel(channel, subject, this.addSchema(subject, wanted, schemas[part], undefined, part), 1);
  }

  private addErrorMessages(channel: string, { subject, schemas }: RequestRules): { $ref: string }[] {
    return Object.entries(sorted(Object.entries(schemas.errors ?? {}))).map(([code, schema]) => {
      // Unlike `toId()`, this gives each code its own name.
      const id = code.replaceAll(/\W/g, (character) => `-${character.charCodeAt(0).toString(16)}-`);
      const wanted = `${this.getChannelId(subject)}.error.${id}`;
      const { message, payload: data } = this.addSchema(subject, wanted, schema, undefined, `error ${code}`);
      const properties = {
        status: { const: 'error' },
        message: { type: 'string' },
        code: { const: code },
        subject: { const: subject },
        data,
      };
      const payload = { type: 'object', properties, required: Object.keys(properties) };
      return this.addToChannel(channel, subject, { message, payload }, 1, code);
    });
  }

  private addToChannel(
    channel: string,
    subject: string,
    { message, payload }: NamedPayload,
    version: number,
    errorCode?: string,
  ): { $ref: string } {
    this.messages.set(message, {
      name: subject,
      contentType: 'application/json',
      payload,
      'x-schema-version': version,
      ...(errorCode !== undefined && { 'x-error-code': errorCode }),
    });
    this.channels.get(channel)?.messages.set(message, message);
    return { $ref: `#/channels/${channel}/messages/${message}` };
  }

  /** Two contracts may define one subject differently, so each gets its own message. */
  private addSchema(
    subject: string,
    wanted: string,
    source: PayloadSchema | undefined,
    finish = (schema: JsonSchema): JsonSchema => schema,
    what = 'payload',
  ): NamedPayload {
    const definitions: Definitions = new Map();
    const described = source === undefined ? undefined : toJsonSchema(source, `"${subject}"`, this.classes);
    if (described === undefined) {
      if (source !== undefined) this.open.push({ subject, reason: `its ${what} has only a compile-time type` });
      return { message: `${wanted}.open`, payload: {} };
    }
    const schema = finish(described);
    for (let name = wanted, next = 2; ; name = `${wanted}.${next}`, next += 1) {
      definitions.clear();
      const embedded = embed(schema, name, definitions);
      const known = this.schemas.get(name);
      if (known !== undefined && JSON.stringify(known) !== JSON.stringify(embedded)) continue;
      this.schemas.set(name, embedded);
      for (const [key, value] of definitions) this.schemas.set(key, value);
      this.addClassSchemas(embedded);
      return { message: name, payload: { $ref: pointerTo(name) } };
    }
  }

  /** Classes refer to the classes of their properties. */
  private addClassSchemas(schema: JsonSchema): void {
    for (const name of findRefs(schema)) {
      const found = this.classes?.named(name);
      if (found === undefined || this.schemas.has(name)) continue;
      this.schemas.set(name, found);
      this.addClassSchemas(found);
    }
  }

  private addOperation(id: string, operation: AsyncApiOperation, isRepeat = false): void {
    let unique = id;
    for (let next = 2; this.operations.has(unique); next += 1) {
      if (isRepeat && isDeepStrictEqual(this.operations.get(unique), operation)) return;
      unique = `${id}.${next}`;
    }
    this.operations.set(unique, operation);
  }

  private channelRef(subject: string): { $ref: string } {
    return { $ref: `#/channels/${this.getChannelId(subject)}` };
  }

  private getChannelId(subject: string): string {
    const known = this.channelIds.get(subject);
    if (known !== undefined) return known;
    if (/[{}]/.test(subject)) throw new AsyncApiError(`"${subject}" has a brace, which AsyncAPI reads as a parameter`);
    const address = toAddress(subject);
    const id = this.addChannel(toId(address.address.replaceAll(/[{}]/g, '')), address);
    this.channelIds.set(subject, id);
    return id;
  }

  private addChannel(wanted: string, address: Address): string {
    let id = wanted;
    for (let next = 2; this.channels.has(id); next += 1) id = `${wanted}.${next}`;
    this.channels.set(id, { ...address, messages: new Map() });
    return id;
  }
}

interface Address {
  readonly address: string;
  readonly parameters?: Readonly<Record<string, object>>;
}

interface NamedPayload {
  readonly message: string;
  readonly payload: AsyncApiMessage['payload'];
}

const inboxAddress: Address = {
  address: '{inbox}',
  parameters: { inbox: { description: 'The reply subject of the request.' } },
};

/** A wildcard is a parameter: `orders.{token2}.created`. */
function toAddress(subject: string): Address {
  if (!isPattern(subject)) return { address: subject };
  const tokens = subject
    .split('.')
    .map((token, index) => (isPattern(token) ? { name: token === '>' ? 'rest' : `token${index + 1}` } : token));
  const names = tokens.flatMap((token) => (typeof token === 'string' ? [] : token.name));
  return {
    address: tokens.map((token) => (typeof token === 'string' ? token : `{${token.name}}`)).join('.'),
    parameters: Object.fromEntries(names.map((name) => [name, {}])),
  };
}

function toId(text: string): string {
  return text.replaceAll(/[^A-Za-z0-9_-]+/g, '.');
}

function findRefs(schema: JsonSchema): string[] {
  return [...JSON.stringify(schema).matchAll(/"\$ref":"#\/components\/schemas\/([^"]+)"/g)].map(
    ([, name = '']) => name,
  );
}

function sorted<Value>(entries: readonly (readonly [string, Value])[]): Record<string, Value> {
  return Object.fromEntries([...entries].sort(([a], [b]) => (a < b ? -1 : 1)));
}

/** Sorts keys recursively, which makes the output deterministic. */
function sortKeys(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(sortKeys);
  if (typeof value !== 'object' || value === null) return value;
  return sorted(Object.entries(value).map(([key, item]) => [key, sortKeys(item)] as const));
}
