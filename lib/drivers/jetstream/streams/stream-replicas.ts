import { SubscribeFailedError } from '../../../core/errors/connection.js';
import { errorCodes } from '../connection/error-codes.js';
import type { StreamChangeHost } from './change-stream.js';
import { mayLoseEventsInScaleUp } from '../connection/server-version.js';
import type { StreamDifference } from './existing-stream.js';
import { JetStreamApiError } from '../connection/jetstream-api.js';
import type { JetStreamApi, StreamConfig, StreamInfo } from '../connection/jetstream-api.js';

export interface StreamReplicasHost extends StreamChangeHost {
  /** Whether the connected server runs the JetStream in use, and is not part of a cluster. */
  isStandalone(): boolean;
}

/** Decides how many replicas a new stream gets, and whether an existing stream may get more. */
export class StreamReplicas {
  private hasWarned = false;

  constructor(
    private readonly api: JetStreamApi,
    private readonly host: StreamReplicasHost,
  ) {}

  /** The replicas of a new stream without the option `replicas`. */
  getDefault(): number {
    return this.host.isStandalone() ? 1 : clusterDefault;
  }

  /** Creates a stream of events. It never gets fewer replicas because the cluster lacks room. */
  async create(config: StreamConfig): Promise<StreamInfo> {
    if (config.num_replicas !== undefined) return this.api.createStream(config);
    const replicas = this.getDefault();
    try {
      return await this.api.createStream({ ...config, num_replicas: replicas });
    } catch (error) {
      if (replicas === 1 || !isPlacementError(error)) throw error;
      // Through a leaf node or a domain, only this error shows that JetStream is not clustered.
      if (error.errorCode === errorCodes.notClustered) return this.api.createStream({ ...config, num_replicas: 1 });
      const advice =
        `a new stream gets ${replicas} replicas by default, so provide as many servers and room for it, or set the ` +
        'option replicas, as in jetstream({ stream: { replicas: 1 } })';
      throw new JetStreamApiError(error.message, error.status, error.errorCode, { advice, cause: error });
    }
  }

  /**
   * Creates one of the package's own streams, with the most replicas that the cluster and the account have room for.
   * @param fallbacks - the numbers of replicas to try besides the default
   */
  async createWithFallback(config: StreamConfig, fallbacks: readonly number[]): Promise<StreamInfo> {
    const counts = [...new Set([this.getDefault(), ...fallbacks])].sort((one, other) => other - one);
    const min = Math.min(...fallbacks);
    for (const replicas of counts.filter((count) => count > min)) {
      try {
        return await this.api.createStream({ ...config, num_replicas: replicas });
      } catch (error) {
        if (!isPlacementError(error)) throw error;
      }
    }
    return this.api.createStream({ ...config, num_replicas: min });
  }

  /** Leaves out a raise from one replica if it could lose the stream's events on this server, and says so once. */
  omitUnsafeRaise<Difference extends StreamDifference>(stream: string, differences: Difference[]): Difference[] {
    const version = this.host.version();
    if (!mayLoseEventsInScaleUp(version)) return differences;
    const safe = differences.filter(({ option, existing }) => option !== 'replicas' || existing !== 1);
    if (safe.length < differences.length && !this.hasWarned) {
      this.hasWarned = true;
      const about = `existing streams, such as "${stream}", keep their one replica`;
      const reason = `nats-server ${version} can lose the events of a stream when it adds replicas`;
      const advice = 'upgrade all servers to 2.15 first';
      this.host.onWarning(new SubscribeFailedError(stream, reason, { about, advice }));
    }
    return safe;
  }
}

export const clusterDefault = 3;

/** The errors that fewer replicas may avoid: too few servers, too little storage, or the account's limits. */
const placementErrors: ReadonlySet<number> = new Set([
  10_002,
  10_005,
  10_023,
  10_027,
  10_047,
  errorCodes.notClustered,
  10_120,
  10_122,
]);

export function isPlacementError(error: unknown): error is JetStreamApiError {
  return error instanceof JetStreamApiError && placementErrors.has(error.errorCode);
}
