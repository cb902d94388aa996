import { readOptionGroup } from '../../core/options/read-options.js';
import { getOptionNames } from '../../core/options/rules.js';
import { compareWidth, covers } from '../../core/options/subject-patterns.js';
import { BrokerOptionError, brokerOptionPath } from '../base/errors.js';
import { BrokerLimits, ChannelLimits, brokerLimitsDefaults } from './broker-limits.js';

/** Limits of one channel, complete; 0 means unlimited. */
export type ResolvedChannelLimits = Readonly<Required<ChannelLimits>>;

const limitNames = getOptionNames(ChannelLimits) as readonly (keyof ChannelLimits)[];

/** The limits of a broker: what each channel gets, from the global limits and those of the patterns that cover its name. */
export class LimitTable {
  readonly maxChannels: number;
  readonly global: ResolvedChannelLimits;
  /** Patterns from the widest to the narrowest, each with what its own limits and the wider ones come to. */
  private readonly patterns: { readonly pattern: string; readonly limits: ChannelLimits }[];

  /** @throws BrokerOptionError (STAN_INVALID_OPTION) */
  constructor(given: BrokerLimits | undefined) {
    const own = readOptionGroup(BrokerLimits, given ?? {}, brokerOptionPath('limits'));
    const { maxChannels, channels = {}, ...global } = { ...brokerLimitsDefaults, ...own };
    for (const name of limitNames) assertNotNegative(name, global[name]);
    this.maxChannels = maxChannels;
    this.global = global;
    this.patterns = Object.entries(channels).map(([pattern, limits]) => checked(pattern, limits));
    this.patterns.sort((a, b) => compareWidth(a.pattern, b.pattern));
    const literals = this.patterns.filter(({ pattern }) => !/[*>]/u.test(pattern)).length;
    if (this.maxChannels > 0 && literals > this.maxChannels) {
      throw new BrokerOptionError(
        'limits.channels',
        literals,
        `at most maxChannels (${this.maxChannels}) channel names`,
      );
    }
  }

  /** The limits that are configured by name or pattern, complete, from the widest pattern to the narrowest. */
  get configured(): { readonly pattern: string; readonly limits: ResolvedChannelLimits }[] {
    return this.patterns.map(({ pattern }) => ({ pattern, limits: this.of(pattern) }));
  }

  of(channel: string): ResolvedChannelLimits {
    let limits = this.global;
    for (const { pattern, limits: own } of this.patterns) {
      if (covers(pattern, channel)) limits = inherit(own, limits);
    }
    return limits;
  }
}

function inherit(own: ChannelLimits, wider: ResolvedChannelLimits): ResolvedChannelLimits {
  const entries = limitNames.map((name) => {
    const value = own[name] ?? 0;
    return [name, value < 0 ? 0 : value || wider[name]] as const;
  });
  return Object.fromEntries(entries) as unknown as ResolvedChannelLimits;
}

function checked(pattern: string, limits: ChannelLimits): { pattern: string; limits: ChannelLimits } {
  if (!isChannelPattern(pattern)) {
    throw new BrokerOptionError('limits.channels', pattern, 'channel names, with * and > as whole tokens');
  }
  const path = brokerOptionPath(`limits.channels['${pattern}']`);
  return { pattern, limits: readOptionGroup(ChannelLimits, limits, path) };
}

/** A negative limit means "no limit" for a single channel, over what it would inherit; of all channels that is 0. */
function assertNotNegative(name: string, value: number): void {
  if (value < 0) throw new BrokerOptionError(`limits.${name}`, value, 'a whole number, 0 or more');
}

/**
 * [STAN-CHAN-1] True for a name that a channel may have: no empty token, no `/`, no wildcard character.
 * Source: nats-streaming-server 0.25.6 util/util.go IsChannelNameValid.
 */
export function isChannelName(name: string): boolean {
  return /^[^./*>]+(?:\.[^./*>]+)*$/su.test(name);
}

/** True for a name or a pattern of names: `*` and `>` as whole tokens, `>` only as the last. */
export function isChannelPattern(pattern: string): boolean {
  const tokens = pattern.split('.');
  return tokens.every((token, index) => {
    if (token === '>') return index === tokens.length - 1;
    return token === '*' || isChannelName(token);
  });
}
