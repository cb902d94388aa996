import { HandlerConflictError, InvalidOptionError } from '../../core/errors/options.js';
import { getInboxConsumer } from '../../core/exactly-once/inbox-gate.js';
import type { ResolvedVersionOptions } from '../../core/options/exactly-once.js';
import { overlaps } from '../../core/options/subject-patterns.js';
import { getRecordOwner } from './subscribable-handler.js';
import type { SubscribableHandler } from './subscribable-handler.js';

/** Returns the handlers with the option `version` or `inbox`, after checking them against each other. */
export function selectTransactionalHandlers(handlers: readonly SubscribableHandler[]): SubscribableHandler[] {
  const transactional = handlers.filter(({ options }) => options.version !== undefined || options.inbox !== undefined);
  for (const handler of transactional) assertStableService(handler);
  assertNoStreamConflicts(transactional);
  return transactional;
}

/** With a new service name at each start, every event would be applied again. */
function assertStableService({ name, service, hasStableService, options }: SubscribableHandler): void {
  if (hasStableService || options.inbox?.consumer !== undefined) return;
  const option = options.version === undefined ? 'inbox' : 'version';
  const conflict =
    `would keep its records under "${service}", which changes at each start; ` +
    'set a queueGroup, a durableName or a fixed clientId';
  throw new InvalidOptionError(option, 'a queueGroup, a durableName or a fixed clientId', service, {
    owner: name,
    conflict,
  });
}

/** A service applies each version or id once, so two handlers in the same scope would skip each other's events. */
function assertNoStreamConflicts(handlers: readonly SubscribableHandler[]): void {
  const scopes = new Map<string, SubscribableHandler[]>();
  const streams = new Map<string, { readonly rules: string; readonly name: string }>();
  for (const handler of handlers) {
    const { name, subject, options } = handler;
    const { service } = getRecordOwner(handler);
    const { version, queueGroup, durableName } = options;
    const scope = JSON.stringify(getDeduplicationScope(handler));
    const others = scopes.get(scope) ?? [];
    const other = others.find((one) => version === undefined || overlaps(one.subject, subject));
    if (other !== undefined) {
      const names = { firstHandler: other.name, secondHandler: name };
      const option = version === undefined ? 'inbox' : 'version';
      throw new HandlerConflictError({ ...names, subject, queueGroup, durableName, option });
    }
    others.push(handler);
    scopes.set(scope, others);
    if (version !== undefined)
      assertSameVersionRules(streams, JSON.stringify([service, version.stream]), name, version);
  }
}

function assertSameVersionRules(
  streams: Map<string, { readonly rules: string; readonly name: string }>,
  stream: string,
  name: string,
  { first, mode }: ResolvedVersionOptions,
): void {
  const rules = `first ${first} and mode "${mode}"`;
  const other = streams.get(stream);
  if (other === undefined) streams.set(stream, { rules, name });
  else if (other.rules !== rules) {
    const conflict = `has ${rules}, but ${other.name} has ${other.rules} for the same stream; give both the same values`;
    throw new InvalidOptionError('version', other.rules, rules, { owner: name, conflict });
  }
}

/** The key under which the store records a handler's events; undefined if it records none. */
function getDeduplicationScope(handler: SubscribableHandler): string | readonly string[] | undefined {
  const { version, inbox } = handler.options;
  if (version !== undefined) return [getRecordOwner(handler).service, version.stream];
  return inbox === undefined ? undefined : getInboxConsumer(getRecordOwner(handler), inbox);
}
