import { redactServerUrl } from '../core/errors/redact.js';
import { MonitoringError } from '../core/errors/stores-and-tools.js';
import { pauseFor, systemClock } from '../core/util/clock.js';
import { hideInternals } from '../core/util/hide-internals.js';
import type { Endpoint } from './monitoring-request.js';
import { requestEndpoint } from './monitoring-request.js';
import type { Serverz } from './streaming-types.js';

/** About as long as a leader election takes. */
const pollIntervalMs = 250;

/** Once a server claims to be the leader, how long the others have to contradict it. */
const leaderGraceMs = 300;

interface ServerStatus {
  readonly endpoint: Endpoint;
  readonly serverz: Partial<Serverz>;
}

/**
 * The STAN servers of one deployment. In a cluster or fault tolerance group only the leader is queried, since the
 * positions on the others lag behind. With `partitioning`, all servers are queried.
 */
export class MonitoredServers {
  static {
    hideInternals(this.prototype, ({ endpoints }) => ({ urls: endpoints.map(({ url }) => redactServerUrl(url.href)) }));
  }

  constructor(private readonly endpoints: readonly Endpoint[]) {}

  /**
   * The servers to query: the leader, or all partitions.
   * @throws MonitoringError (STAN_MONITORING_FAILED) if they cannot be determined
   */
  async getActive(): Promise<readonly Endpoint[]> {
    return this.endpoints.length === 1 ? this.endpoints : this.findActive();
  }

  private async findActive(): Promise<readonly Endpoint[]> {
    const deadline = systemClock.nowMs() + Math.max(...this.endpoints.map(({ timeoutMs }) => timeoutMs));
    for (;;) {
      const { seen, failure } = await this.pollAll();
      // A standby has not opened the store, and reports an empty id.
      const clusters = new Set(seen.map(({ serverz }) => serverz.cluster_id).filter((id) => id !== ''));
      if (clusters.size > 1) throw this.disagreement(`they belong to the clusters ${[...clusters].join(' and ')}`);
      const leaders = seen.filter(isLeader);
      if (leaders.length === 1) return leaders.map(({ endpoint }) => endpoint);
      const isGroup = seen.some(({ serverz: { role, state } }) => role !== undefined || state !== 'STANDALONE');
      if (!isGroup) {
        // The channels of an unreachable partition would be missing.
        if (failure !== undefined) throw failure;
        return [...new Map(seen.map((one) => [one.serverz.server_id, one.endpoint])).values()];
      }
      if (systemClock.nowMs() > deadline)
        throw this.disagreement(leaders.length === 0 ? 'none of them is the leader' : 'several claim to be the leader');
      await pauseFor(systemClock, pollIntervalMs);
    }
  }

  /**
   * Fetches every server's status. A dead host takes long to time out, so once a leader responds the rest get
   * `leaderGraceMs`.
   */
  private async pollAll(): Promise<{ readonly seen: readonly ServerStatus[]; readonly failure: Error | undefined }> {
    const seen: ServerStatus[] = [];
    let failure: Error | undefined;
    const graceOver: PromiseWithResolvers<void> = Promise.withResolvers();
    const polls = this.endpoints.map(async (endpoint) => {
      try {
        const status = await fetchStatus(endpoint);
        seen.push(status);
        if (isLeader(status)) systemClock.startTimer(leaderGraceMs, graceOver.resolve).unref();
      } catch (error) {
        failure ??= error as Error;
      }
    });
    await Promise.race([Promise.all(polls), graceOver.promise]);
    return { seen: [...seen], failure };
  }

  private disagreement(reason: string): MonitoringError {
    const urls = this.endpoints.map(({ url }) => new URL(url).origin).join(', ');
    return new MonitoringError(urls, reason, { asked: 'STAN' });
  }
}

const isLeader = ({ serverz: { role, state } }: ServerStatus): boolean => role === 'Leader' || state === 'FT_ACTIVE';

async function fetchStatus(endpoint: Endpoint): Promise<ServerStatus> {
  const response = await requestEndpoint(endpoint, 'serverz', {});
  const serverz = response.body as Partial<Serverz> | undefined;
  if (serverz?.server_id !== undefined) return { endpoint, serverz };
  throw new MonitoringError(response.url, 'a response without "server_id"', { status: response.status });
}
