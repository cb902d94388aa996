import type { StanError } from '../../../core/errors/base.js';
import { SubscribeFailedError } from '../../../core/errors/connection.js';
import { errorText } from '../../../core/errors/describe.js';
import { formatShellCommand } from '../../../core/errors/shell-command.js';
import { nsPerMs } from '../../../core/util/clock.js';
import { formatCount, formatDuration } from '../../../core/util/format.js';
import { WarningFilter } from '../../../core/util/warning-filter.js';
import { changeStream } from './change-stream.js';
import type { StreamChangeHost } from './change-stream.js';
import { compareLimit, limits, toWarning } from './existing-stream.js';
import type { StreamDifference } from './existing-stream.js';
import type { JetStreamApi, StreamConfig, StreamInfo } from '../connection/jetstream-api.js';
import type { JetStreamStreamOptions, ResolvedJetStreamOptions } from '../jetstream-options.js';
import { expiresEarly, ownStreams } from './own-stream-table.js';
import type { StreamPurpose } from './own-stream-table.js';
import { createOwnConfig } from './stream-config.js';
import type { StreamReplicas } from './stream-replicas.js';

/** Creates the package's own streams, and keeps existing ones as safe as {@link ownStreams} and the options demand. */
export class OwnStreams {
  /** Of the most replicated stream of events that this connection uses, unless the option `replicas` is set. */
  private eventReplicas = 1;
  private readonly warnings = new WarningFilter();

  constructor(
    private readonly api: JetStreamApi,
    private readonly options: ResolvedJetStreamOptions,
    readonly replicas: StreamReplicas,
    private readonly host: StreamChangeHost,
  ) {}

  onEventStream({ num_replicas: replicas = 1 }: StreamConfig): void {
    if (!this.options.stream.given.includes('replicas')) this.eventReplicas = Math.max(this.eventReplicas, replicas);
  }

  /** Without the option `replicas`, the stream gets the default or as many as the events have, if there is room. */
  create(config: StreamConfig): Promise<StreamInfo> {
    if (config.num_replicas !== undefined) return this.api.createStream(config);
    return this.replicas.createWithFallback(config, [this.eventReplicas, 1]);
  }

  /** Updates a stream as far as the options allow, and warns once of each remaining difference. Never rejects. */
  async reconcile(
    purpose: StreamPurpose,
    existing: StreamConfig,
    eventReplicas = this.eventReplicas,
  ): Promise<StreamConfig> {
    const { options } = this;
    const compare = (config: StreamConfig): OwnDifference[] =>
      this.replicas.omitUnsafeRaise(config.name, findDifferences(options, purpose, config, eventReplicas));
    const mayApply = ({ isRepair }: OwnDifference): boolean =>
      options.existing === 'update' || (isRepair && options.streams === 'create');
    const failures = new Map<string, string>();
    let config = existing;
    // One update each, so that a cluster without room for a replica does not prevent the others.
    for (const { option } of compare(existing).filter(mayApply)) {
      try {
        // An update replaces the whole configuration, and the caller's copy may be older than another change.
        ({ config } = await this.api.streamInfo(config.name));
        const change = compare(config).find((difference) => difference.option === option)?.change;
        if (change !== undefined) config = await changeStream(this.api, config, change, this.host);
      } catch (error) {
        failures.set(option, errorText(error));
      }
    }
    const remaining = compare(config);
    for (const difference of remaining.filter(({ risk }) => risk !== undefined))
      this.warnOnce(toRiskWarning(config.name, difference, options, failures.get(difference.option)));
    const unused = remaining.filter(({ risk }) => risk === undefined);
    const [reason] = unused.flatMap(({ option }) => failures.get(option) ?? []);
    if (unused.length > 0) this.warnOnce(toWarning(config.name, unused, options, reason));
    return config;
  }

  private warnOnce(error: StanError): void {
    if (this.warnings.allows(error.message)) this.host.onWarning(error);
  }
}

interface OwnDifference extends StreamDifference {
  /** What the difference puts at risk. Undefined if it is only an option that has no effect. */
  readonly risk: string | undefined;
  /** It is applied even with `existing: 'keep'`. */
  readonly isRepair: boolean;
}

/** Earlier releases created the stream of delayed events with this limit. */
const formerMaxAgeNs = 86_400_000 * nsPerMs;

/** Replicas come last, since a cluster rejects updates while it adds them. */
const comparedOptions = ['maxAgeMs', 'maxMessages', 'maxBytes', 'duplicateWindowMs', 'replicas'] as const;

/** Finds the limits that are too low. A higher one makes the stream no less safe, so it is the operator's choice. */
function findDifferences(
  { stream: settings }: ResolvedJetStreamOptions,
  purpose: StreamPurpose,
  existing: StreamConfig,
  eventReplicas: number,
): OwnDifference[] {
  const { holds, options: applied, loss, expiry = '', required } = ownStreams[purpose];
  const { replicas = 1 } = settings;
  const wanted = createOwnConfig(purpose, existing.name, [], settings);
  const target = { ...wanted, num_replicas: Math.max(replicas, eventReplicas) };
  return comparedOptions.flatMap((option: keyof JetStreamStreamOptions) => {
    const difference = compareLimit(option, target, existing);
    if (difference?.isRaise !== true) return [];
    const { setting, unit } = limits[option];
    const { [setting]: found = 0 } = existing;
    const change = { ...difference.change, metadata: { ...existing.metadata, ...wanted.metadata } };
    const own = { ...difference, change, risk: undefined, isRepair: false };
    if (option === 'replicas') {
      const has = `it has ${formatCount(found, 'replica')} and the events have ${eventReplicas}`;
      const risk = eventReplicas > replicas ? `${has}, so if its server is down, ${loss}` : undefined;
      // Delayed events are the user's events, on their way into that stream.
      return { ...own, risk, isRepair: purpose === 'delayed' && eventReplicas > found };
    }
    if (option === 'maxAgeMs' && setting in required && expiresEarly(purpose, found)) {
      const risk = `it has a max_age of ${formatDuration(found / nsPerMs)}, so ${expiry}`;
      return { ...own, risk, isRepair: purpose === 'delayed' && found === formerMaxAgeNs };
    }
    if (!settings.given.includes(option)) return [];
    if (applied.includes(option)) return own;
    // Earlier releases gave these streams the limits of events.
    return found / unit === settings[option] ? { ...own, wanted: `no limit for ${holds}` } : [];
  });
}

function toRiskWarning(
  name: string,
  { risk = '', flag, followUp = '' }: OwnDifference,
  { streams, existing }: ResolvedJetStreamOptions,
  failure: string | undefined,
): SubscribeFailedError {
  const reason = failure === undefined ? risk : `${risk}; it could not be changed: ${failure}`;
  const mayUpdate = streams === 'create' && existing === 'keep' && failure === undefined;
  const command = formatShellCommand('nats stream edit', [name], [flag]);
  const advice = `before the next server restart, ${mayUpdate ? "set existing: 'update', or " : ''}run "${command}"${followUp}`;
  return new SubscribeFailedError(name, reason, { about: `the stream "${name}" is at risk`, advice });
}
