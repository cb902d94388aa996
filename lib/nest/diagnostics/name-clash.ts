import type { Driver } from '../../core/driver/driver.js';
import { diffHandlers, haveCommonSubject, listHandlers, MemberDiscovery } from '../../core/instances/group-members.js';
import type { GroupHandlers, HandlerBySubject } from '../../core/instances/group-members.js';
import { getQueriedCluster } from '../../core/instances/instance-query.js';
import type { ResolvedServerOptions } from '../../core/options/server-and-client.js';
import { WarningFilter } from '../../core/util/warning-filter.js';
import type { SubscribableHandler } from '../handlers/subscribable-handler.js';

/** Bounds memory if another service keeps restarting with different handlers. */
const maxReported = 100;

/**
 * Detects other programs that join the same queue groups with different handlers, such as a copied service that was not
 * renamed. Both programs log a warning.
 */
export class NameClashDetector {
  private readonly own: GroupHandlers;
  private readonly warnings = new WarningFilter(maxReported);

  constructor(
    private readonly options: ResolvedServerOptions,
    private readonly warn: (text: string) => void,
    handlers: readonly SubscribableHandler[],
  ) {
    this.own = byGroup(handlers);
  }

  /** Queries the running members, and listens for those that start later. */
  find(driver: Driver): void {
    if (this.own.size === 0) return;
    const discovery = new MemberDiscovery(
      driver,
      getQueriedCluster(this.options.connection),
      this.own,
      (groups, isQuery) => {
        const others = [...groups].map(([group, handlers]) => this.compare(group, handlers));
        // A query without handlers comes from `doctor`.
        if (isQuery && (groups.size === 0 || others.includes(true))) discovery.reply();
      },
    );
    discovery.ask();
  }

  /** Returns whether the member belongs to another program. */
  private compare(group: string, others: HandlerBySubject): boolean {
    const own = this.own.get(group);
    const found = own === undefined ? undefined : diffHandlers(own, others);
    if (own === undefined || found === undefined) return false;
    const isByName = group === this.options.service;
    // Without a common subject, only a shared service name does harm: dead letters and pauses are derived from it.
    if (!isByName && !haveCommonSubject(own, others)) return false;
    if (!this.warnings.allows(JSON.stringify([group, [...others]]))) return true;
    this.warn(
      `another program runs as "${group}" and handles ${listHandlers(found.other)}. Unless it is another release of this service, ` +
        `give it a ${isByName ? 'name' : 'queueGroup and a durableName'} of its own: each of the two gets only some of the ` +
        `events they both handle (here: ${listHandlers(found.one)})`,
    );
    return true;
  }
}

function byGroup(handlers: readonly SubscribableHandler[]): GroupHandlers {
  const groups = new Map<string, Map<string, string>>();
  for (const { subject, name, options } of handlers) {
    const label = describeGroup(options);
    if (label === undefined) continue;
    groups.getOrInsert(label, new Map()).set(subject, name);
  }
  return groups;
}

/** Members of a queue group share events only if they also have the same durable name. */
function describeGroup({ queueGroup, durableName }: SubscribableHandler['options']): string | undefined {
  if (queueGroup === undefined || queueGroup === durableName) return queueGroup;
  return `${queueGroup} (${durableName === undefined ? 'not durable' : `durable ${durableName}`})`;
}
