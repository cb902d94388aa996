import type { INestApplicationContext } from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';
import { isDeepStrictEqual } from 'node:util';
import type { ContractRules } from '../core/payload/contract-rules.js';
import { mergeRequestContracts } from '../core/payload/request-rules.js';
import type { RequestRules } from '../core/payload/request-rules.js';
import { serviceDefaults } from '../core/options/service.js';
import type { StanSubscriptionOptions } from '../core/options/subscription.js';
import { clientContractToken, contractKey } from '../nest/event-contract.js';
import type { ClientContract, EventContract } from '../nest/event-contract.js';
import { getDeclarations, getNestPatterns, requestRulesKey } from '../nest/metadata/handler-metadata.js';
import type { NestPatterns } from '../nest/metadata/handler-metadata.js';
import { restoreReplacedMethods } from '../nest/metadata/replaced-methods.js';
import { namedServiceToken } from '../nest/module/named-service.js';
import type { NamedService } from '../nest/module/named-service.js';
import { areRepeats } from '../nest/compat/repeated-modules.js';
import type { NestModule } from '../nest/compat/repeated-modules.js';
import { getDefaultQueue } from '../nest/requests/request-handlers.js';

export interface HandlerInfo {
  readonly subject: string;
  /** `Class.method`. */
  readonly handler: string;
  readonly queueGroup: string | undefined;
  readonly contract: ContractRules | undefined;
}

export interface ClientInfo {
  readonly name: string;
  readonly contract: ContractRules;
  /** Nest 10 takes its registration for an earlier one, but each has created its own schemas. */
  readonly isRepeat?: boolean;
}

/** A request with a contract, which a handler receives or a client sends. */
export interface RequestInfo extends Pick<ClientInfo, 'isRepeat'> {
  readonly action: 'send' | 'receive';
  /** `Class.method` of the handler, or the name of the client. */
  readonly name: string;
  readonly queueGroup?: string;
  readonly rules: RequestRules;
}

/** Read from decorators and module metadata, without running the app. */
export interface AppMetadata {
  readonly handlers: readonly HandlerInfo[];
  readonly clients: readonly ClientInfo[];
  readonly requests: readonly RequestInfo[];
  /** Clients whose options come from a factory that has not run, so that a contract in its result is unknown. */
  readonly unreadClients: number;
}

/** Reads the handlers and client contracts of an app, which may have been created with `preview: true`. */
export function readAppMetadata(app: INestApplicationContext, defaults: StanSubscriptionOptions): AppMetadata {
  const handlers: HandlerInfo[] = [];
  const clients: ClientInfo[] = [];
  const requests: RequestInfo[] = [];
  let unreadClients = 0;
  const modules = omitRepeatedRegistrations([...getModules(app).values()]);
  const server = getHandlerDefaults(modules, defaults);
  for (const [index, module] of modules.entries()) {
    const methods = [...module.controllers.values()].flatMap(({ metatype }) =>
      typeof metatype === 'function' ? findHandlers(metatype as ControllerClass) : [],
    );
    for (const [name, nest] of methods)
      if (nest.isMessageHandler) requests.push(...describeRequestMethod(nest, name, server));
      else handlers.push(...describeEventMethod(nest, name, server));
    const provider = module.providers.get(clientContractToken);
    const provided = (provider?.instance ?? undefined) as ClientContract | undefined;
    if (provider !== undefined && provided === undefined) unreadClients += 1;
    const client = toClientInfo(provided);
    const isRepeat = modules.slice(0, index).some((other) => areRepeats(module, other));
    if (client !== undefined) clients.push({ ...client, isRepeat });
    for (const request of listSentRequests(provided?.name ?? 'default', provided?.requests))
      requests.push({ ...request, isRepeat });
  }
  return { handlers, clients, requests, unreadClients };
}

/** On Nest 10 a repeated registration is listed once, unless its contracts or its service name differ. */
function omitRepeatedRegistrations(modules: readonly NestModule[]): readonly NestModule[] {
  const getDetails = ({ providers }: NestModule): unknown[] => [
    providers.get(clientContractToken)?.instance,
    (providers.get(namedServiceToken)?.instance as NamedService | undefined)?.service,
  ];
  const isRepeated = (module: NestModule, index: number): boolean =>
    modules
      .slice(0, index)
      .some((other) => areRepeats(module, other) && isDeepStrictEqual(getDetails(module), getDetails(other)));
  return modules.filter((module, index) => !isRepeated(module, index));
}

/** If an app has several services, a handler cannot be attributed to one of them. */
function getHandlerDefaults(modules: readonly NestModule[], defaults: StanSubscriptionOptions): HandlerDefaults {
  const services = modules.flatMap(
    ({ providers }) => (providers.get(namedServiceToken)?.instance as NamedService | undefined) ?? [],
  );
  const [only] = services.length === 1 ? services : [];
  return { service: only?.service, subscription: { ...only?.subscription, ...defaults } };
}

/**
 * The injection token is a class, which an app on another copy of Nest does not recognize, so the container is tried
 * first.
 */
function getModules(app: INestApplicationContext): ModulesContainer {
  const { container } = app as { readonly container?: { readonly getModules?: () => ModulesContainer } };
  return container?.getModules?.() ?? app.get(ModulesContainer);
}

type HandlerDefaults = Parameters<typeof serviceDefaults>[0];

type ControllerClass = abstract new (...values: never[]) => object;

/** Avoids `instanceof`, since another copy of this package, as in a bundled app, may have created the contract. */
function toClientInfo(provided: ClientContract | undefined): ClientInfo | undefined {
  const { definition } = (provided?.contract ?? {}) as Partial<EventContract<never, never>>;
  return definition === undefined ? undefined : { name: provided?.name ?? 'default', contract: definition };
}

export function listSentRequests(name: string, contracts: ClientContract['requests']): RequestInfo[] {
  return [...mergeRequestContracts(contracts).values()].map((rules) => ({ action: 'send', name, rules }));
}

/** The methods that have patterns, by `Class.method`. */
function findHandlers(controller: ControllerClass): [name: string, nest: NestPatterns][] {
  restoreReplacedMethods(controller.prototype as object);
  const seen = new Set<string>();
  const found: [string, NestPatterns][] = [];
  for (let prototype = controller.prototype as object | null; prototype !== null; prototype = getParent(prototype)) {
    for (const [name, { value }] of Object.entries(Object.getOwnPropertyDescriptors(prototype))) {
      if (typeof value !== 'function' || seen.has(name)) continue;
      seen.add(name);
      const nest = getNestPatterns(value as object);
      if (nest !== undefined) found.push([`${controller.name}.${name}`, nest]);
    }
  }
  return found;
}

function getParent(prototype: object): object | null {
  return Object.getPrototypeOf(prototype) as object | null;
}

/** A plain `@MessagePattern` is left out, since it may belong to another transport. */
function describeRequestMethod({ extras }: NestPatterns, name: string, server: HandlerDefaults): RequestInfo[] {
  const rules = extras[requestRulesKey] as RequestRules | undefined;
  const queueGroup = (extras['queue'] as string | undefined) ?? getDefaultQueue(server);
  return rules === undefined ? [] : [{ action: 'receive', name, queueGroup, rules }];
}

function describeEventMethod(nest: NestPatterns, handler: string, server: HandlerDefaults): HandlerInfo[] {
  const declared = getDeclarations(nest.extras)?.patterns ?? [];
  const rest = nest.patterns
    .filter((pattern) => !declared.some((one) => one.pattern === pattern))
    .map((pattern) => ({ pattern, options: nest.extras, transport: nest.transport }));
  return [...declared, ...rest].flatMap(({ pattern, options, transport }) =>
    typeof pattern === 'string' && !isBuiltInTransport(transport)
      ? [describeHandler(pattern, handler, options, server)]
      : [],
  );
}

/** Nest's own transports are numbers, such as `Transport.KAFKA`; those of this package are symbols. */
function isBuiltInTransport(transport: unknown): boolean {
  return typeof transport === 'number';
}

function describeHandler(
  subject: string,
  handler: string,
  options: StanSubscriptionOptions,
  server: HandlerDefaults,
): HandlerInfo {
  const serverQueueGroup = server.subscription.queueGroup ?? serviceDefaults(server, subject, options).queueGroup;
  const { queueGroup = serverQueueGroup } = options;
  return {
    subject,
    handler,
    queueGroup: typeof queueGroup === 'string' ? queueGroup : undefined,
    contract: (options as { readonly [contractKey]?: ContractRules })[contractKey],
  };
}
