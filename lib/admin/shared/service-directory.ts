import { replayedSubject } from '../../core/dead-letters/dead-letter.js';
import { AdminError } from '../../core/errors/admin.js';
import { listed } from '../../core/errors/describe.js';
import { addressGroup, getControlSubject } from '../../core/options/service.js';
import type { GroupAddress } from '../../core/options/service.js';
import { covers } from '../../core/options/subject-patterns.js';
import { formatGroup } from '../../core/util/format.js';

/**
 * Knows the service of each subscription, and what a name given as `service` means:
 *
 * - `orders`: the service with all its groups, or else the group of that name
 * - `orders/receipts`: one group of that service
 * - `orders/*`: the service with all its groups, and never a group
 *
 * A group is the broker's name for a subscription; see `getServiceName()`.
 */
export class ServiceDirectory {
  /** For each group and subject, the claims of the most reliable source. Several mean that services share it. */
  private readonly byGroup = new Map<string, Map<string, Claim[]>>();
  private readonly claims: readonly Claim[];
  private readonly services: ReadonlySet<string>;

  /** @param services - names that are known to be services, even if they have no claims */
  constructor(
    private readonly all: readonly Claim[] = [],
    services: Iterable<string> = [],
  ) {
    const claims = all.filter((claim) => !isRetired(claim));
    for (const claim of claims.toSorted((one, other) => getRank(one) - getRank(other))) {
      const bySubject = this.byGroup.getOrInsert(claim.group, new Map());
      const known = bySubject.getOrInsert(claim.subject, []);
      const isRival = known.every((other) => other.source === claim.source && other.service !== claim.service);
      if (isRival) known.push(claim);
    }
    this.claims = [...this.byGroup.values()].flatMap((bySubject) => [...bySubject.values()].flat());
    this.services = new Set([...services, ...claims.map(({ service }) => service)]);
  }

  /** Whether several services claim one subscription. */
  get hasRivals(): boolean {
    return [...this.byGroup.values()].some((bySubject) => [...bySubject.values()].some(({ length }) => length > 1));
  }

  /** The field `owner` of an item, to be spread into it. Without a subject, the group must belong to one service. */
  getOwner(group: string, subject: string | undefined): { readonly owner?: string } {
    const claims = this.findClaims(group, subject);
    const [owner = group, other] = new Set(claims.map(({ service }) => service));
    return owner === group || (subject === undefined && other !== undefined) ? {} : { owner };
  }

  getControl(group: string, subject: string): string {
    return this.findClaims(group, subject)[0]?.control ?? getControlSubject(group);
  }

  /** What a suggested command needs to reach a subscription. */
  getAddress(group: string, subject: string): GroupAddress {
    const { owner: service } = this.getOwner(group, subject);
    const address = addressGroup({ service, control: this.getControl(group, subject) }, group);
    const isAmbiguous =
      address.name === group && this.findClaims(group, undefined).some((claim) => claim.service !== group);
    return isAmbiguous ? { ...address, name: `${group}/${group}` } : address;
  }

  /** Whether a filter selects a subscription. An ambiguous name selects all of its matches. */
  matches(name: string | undefined, group: string, subject: string): boolean {
    if (name === undefined || name === group) return true;
    const wanted = this.parse(name);
    const claims = this.findClaims(group, subject);
    const services = claims.length === 0 ? [wanted.group === group ? wanted.service : group] : claims.map(getService);
    return services.includes(wanted.service) && (wanted.group ?? group) === group;
  }

  /** The groups that a filter may select. */
  listGroups(name: string): string[] {
    const { service, group } = this.parse(name);
    if (group !== undefined) return [group];
    return [...new Set([service, ...this.claims.filter((claim) => claim.service === service).map(getGroup)])].sort();
  }

  /** The groups that have read a subject, and that no service's record lists as a current reader of it. */
  listFormerGroups(subject: string): string[] {
    const findGroups = (source: Claim['source']): string[] =>
      this.all.filter((claim) => claim.subject === subject && claim.source === source).map(getGroup);
    const current = findGroups('record');
    return [...new Set(findGroups('former-record'))].filter((group) => !current.includes(group)).sort();
  }

  /** The subscriptions that a filter selects. */
  list(name: string): Claim[] {
    return this.claims.filter(({ group, subject }) => this.matches(name, group, subject));
  }

  /**
   * What an action applies to. An unknown name is taken as a service with one group of the same name.
   * @throws AdminError (STAN_REJECTED) if the name could mean two things
   */
  resolve(name: string, { subject, control, prefersGroup = false }: TargetQuery = {}): Target {
    const isInScope = (claim: Claim): boolean => subject === undefined || covers(claim.subject, subject);
    const inScope = this.claims.filter(isInScope);
    // A retired group counts too, so that a repeated `forget` never moves on to the service's other groups.
    const isGroupMeant =
      prefersGroup &&
      [...inScope, ...this.all.filter(isRetired).filter(isInScope)].some(
        (claim) => claim.group === name && replayedSubject(claim.subject) === undefined,
      );
    const parsed = this.parse(name);
    const { service, group } =
      parsed.service === name
        ? (this.findGroupElsewhere(name, inScope) ?? resolvePlainName(name, inScope, isGroupMeant))
        : parsed;
    const ofService = inScope.filter((claim) => claim.service === service);
    const claims = ofService.filter((claim) => claim.group === (group ?? claim.group));
    const [first = this.claims.find((claim) => claim.service === service)] = claims;
    const resolved = control ?? first?.control ?? getControlSubject(service);
    const groups = claims.length === 0 ? [group ?? service] : [...new Set(claims.map(getGroup))].sort();
    const includes = (one: string, itsSubject: string): boolean => {
      const known = this.findClaims(one, itsSubject).filter(({ source }) => source !== 'name');
      return groups.includes(one) && (known.length === 0 || known.some((claim) => claim.service === service));
    };
    return {
      service,
      group,
      groups,
      includes,
      history: this.all.filter((claim) => claim.service === service && claim.source !== 'name'),
      control: resolved,
      claims,
      others: inScope.filter((claim) => claim.control === resolved && !claims.includes(claim)),
    };
  }

  /** Splits `orders/receipts`, unless a queue group has that whole name. */
  parse(name: string): Pick<Target, 'service' | 'group'> {
    const [service = '', ...rest] = name.split('/');
    const group = rest.join('/');
    if (group === '' || this.byGroup.has(name) || !this.services.has(service))
      return { service: name, group: undefined };
    return { service, group: group === allGroups ? undefined : group };
  }

  /** A group that reads only other subjects, as when a subject is paused before its handler is deployed. */
  private findGroupElsewhere(name: string, inScope: readonly Claim[]): Pick<Target, 'service' | 'group'> | undefined {
    if (inScope.some(({ group }) => group === name) || this.claims.some(({ service }) => service === name))
      return undefined;
    const { owner } = this.getOwner(name, undefined);
    return owner === undefined ? undefined : { service: owner, group: name };
  }

  private findClaims(group: string, subject: string | undefined): Claim[] {
    const bySubject = this.byGroup.get(group);
    const exact = subject === undefined ? undefined : bySubject?.get(subject);
    if (exact !== undefined) return exact;
    const all = [...(bySubject?.values() ?? [])].flat();
    return all.filter((claim) => subject === undefined || covers(claim.subject, subject));
  }
}

export const allGroups = '*';

/**
 * What a claim is based on, most reliable first: a running instance; the service's record; a control channel that is
 * named after the group; an entry that the record has kept from an earlier start; nothing but the group's name.
 */
const sources = ['instance', 'record', 'control-name', 'former-record', 'name'] as const;

/** Says that a subscription belongs to a service. */
export interface Claim {
  /** The group, if the server has no service name. */
  readonly service: string;
  readonly group: string;
  readonly subject: string;
  readonly control: string;
  readonly source: (typeof sources)[number];
  /** Set if its server has no service name, so that the name can only mean the group. */
  readonly isUnnamed?: boolean;
  /** Set if it has neither a queue group nor a durable name, so that `group` is a client id. */
  readonly isBroadcast?: boolean;
  /** Set if it is only in a record, and the broker has no such subscription. */
  readonly isAbsent?: boolean;
}

export interface TargetQuery {
  readonly subject?: string | undefined;
  /** Replaces the control channel that the directory knows. */
  readonly control?: string | undefined;
  /**
   * For an action that gives up events or positions. If a service has or had a group of its own name, that name then
   * means only this group.
   */
  readonly prefersGroup?: boolean;
}

export interface Target {
  readonly service: string;
  /** `undefined` for the whole service. */
  readonly group: string | undefined;
  /** Never empty. */
  readonly groups: readonly string[];
  /** False for a subscription of another service, even if its group has the same name. */
  readonly includes: (group: string, subject: string) => boolean;
  /** All subscriptions that the service has had, including those that another service has taken over. */
  readonly history: readonly Claim[];
  readonly control: string;
  readonly claims: readonly Claim[];
  /** The service's other subscriptions, on the subject if the query has one. */
  readonly others: readonly Claim[];
}

/** Names the groups of some subscriptions, in the form that `service` accepts. */
export function listGroupNames(claims: readonly Claim[]): string {
  return listed(claims.map(({ service, group }) => `"${formatGroup({ service: group, owner: service })}"`).sort());
}

function resolvePlainName(
  name: string,
  claims: readonly Claim[],
  isGroupMeant: boolean,
): Pick<Target, 'service' | 'group'> {
  const named = claims.filter(({ service, group, source }) => [service, group].includes(name) && source !== 'name');
  // Records and replay durables outlive a service that was renamed or retired.
  const live = named.filter(({ isAbsent, subject }) => isAbsent !== true && replayedSubject(subject) === undefined);
  const candidates = live.length > 0 ? live : named;
  const services = [...new Set(candidates.map(getService))].sort();
  if (services.length > 1) throw toAmbiguousError(name, services);
  const [service = name] = services;
  const isGroup = service !== name || isGroupMeant || candidates.some(({ isUnnamed }) => isUnnamed);
  return { service, group: isGroup ? name : undefined };
}

function toAmbiguousError(name: string, services: readonly string[]): AdminError {
  const candidates = services.map((service) =>
    service === name ? `the service ("${name}/${allGroups}")` : `a group of "${service}" ("${service}/${name}")`,
  );
  return new AdminError(
    'STAN_REJECTED',
    `"${name}" could mean ${candidates.join(' or ')}: use one of the names in parentheses; nothing was changed`,
  );
}

/** Whether neither the last instance nor the broker has the subscription any more. */
const isRetired = ({ source, isAbsent }: Claim): boolean => source === 'former-record' && isAbsent === true;
const getRank = ({ source }: Claim): number => sources.indexOf(source);
const getService = ({ service }: Claim): string => service;
const getGroup = ({ group }: Claim): string => group;
