import type { ChannelInfo } from '../../core/reports/channel-info.js';
import { formatBytes, formatCount } from '../../core/util/format.js';
import { errorCodes } from '../../drivers/jetstream/connection/error-codes.js';
import type { AccountInfo } from '../../drivers/jetstream/connection/jetstream-types.js';
import type { NatsConnection } from '../../drivers/jetstream/connection/vendor-internals.js';
import { isForbidden, JetStreamApiError } from '../../drivers/jetstream/connection/jetstream-api.js';
import type { JetStreamApi } from '../../drivers/jetstream/connection/jetstream-api.js';
import { requestEndpoint } from '../../stan-monitoring/monitoring-request.js';
import type { Session } from '../shared/session.js';
import { nearLimit } from './snapshot.js';
import type { StorageState } from './snapshot.js';

/** Finds JetStream storage that is nearly full: that of the account, and that of the servers. */
export class StorageMonitor {
  /** The server logs each violation, so a request that it has forbidden is not repeated. */
  private readonly forbidden = new Set<string>();

  constructor(
    private readonly session: Session,
    private readonly monitoringUrls: readonly string[],
  ) {}

  async check(channels: readonly ChannelInfo[]): Promise<StorageState> {
    const api = await this.session.jetStreamApi();
    if (api === undefined) return { full: [] };
    const { info } = (await this.session.connect()).driver.native() as NatsConnection;
    const [account, servers] = await Promise.all([this.request<AccountInfo>(api, 'INFO'), this.readServers(info)]);
    const accounts = account === undefined ? [] : Object.values(account.tiers ?? [account]);
    const full = [
      ...accounts.flatMap((used) => describeUsage('the account', used, used.limits)),
      ...servers.flatMap((used) => describeUsage(`the server at ${used.host}`, used, used.config)),
    ];
    if (account === undefined)
      return { full, unchecked: "the account's storage: the user may not request $JS.API.INFO" };
    if (servers.length > 0) {
      const missing = Math.max(...servers.map((one) => one.meta_cluster?.cluster_size ?? 0)) - servers.length;
      return missing > 0
        ? { full, unchecked: `the storage of ${formatCount(missing, 'server')} of the cluster` }
        : { full };
    }
    // Behind a leaf node, only the streams show a cluster.
    if (info?.cluster !== undefined || channels.some(({ replicas }) => replicas !== undefined))
      return { full, unchecked: "the servers' storage: a cluster reports it only on its monitoring ports" };
    // An account's own limit is reserved on the server in full.
    if (account.tiers !== undefined || account.limits.max_storage >= 0) return { full };
    const isFull = await this.isServerFull(api, account);
    if (isFull === undefined) return { full, unchecked: "the server's storage: the user may not create streams" };
    const finding = `${formatBytes(account.storage)} are stored, which leaves less than 20 % of the server's max_file_store`;
    return { full: isFull ? [...full, finding] : full };
  }

  /** The URLs may be those of a STAN server that runs alongside, so they count only if one is of the connected system. */
  private async readServers(info: NatsConnection['info']): Promise<Server[]> {
    const servers = new Map<string, Server>();
    const read = async (url: URL): Promise<void> => {
      // Paths are relative to `/streaming`.
      const { body } = await requestEndpoint({ url, timeoutMs: monitoringTimeoutMs }, '../jsz', {});
      const server = { ...body, host: url.host } as Server;
      if (server.config.max_storage > 0) servers.set(server.server_id, server);
    };
    await Promise.allSettled(this.monitoringUrls.map((url) => read(new URL(url))));
    const isConnected = ({ server_id: id, meta_cluster: cluster }: Server): boolean =>
      id === info?.server_id || (cluster?.name !== undefined && cluster.name === info?.cluster);
    const found = [...servers.values()].sort((one, other) => one.host.localeCompare(other.host));
    return found.some(isConnected) ? found : [];
  }

  /**
   * No request returns the server's limit to a client. But the server compares the `max_bytes` of a new stream with it
   * before it validates the rest, so an invalid configuration tests the limit and creates nothing. Resolves with
   * `undefined` if the user may not send it.
   */
  private async isServerFull(
    api: JetStreamApi,
    { storage, reserved_storage: reserved = 0 }: AccountInfo,
  ): Promise<boolean | undefined> {
    // nats-server 2.10 adds -1 for each stream without `max_bytes`, and the unsigned sum wraps around.
    const bytes = Math.ceil(storage / nearLimit) - (Number.isSafeInteger(reserved) ? reserved : 0);
    if (bytes < minProbedBytes) return false;
    const name = 'nestjs-stan-storage-check';
    const config = { name, storage: 'file', max_bytes: bytes, subjects: [name, name], duplicate_window: -1 };
    try {
      return (await this.request(api, `STREAM.CREATE.${name}`, config)) === undefined ? undefined : false;
    } catch (error) {
      if (!(error instanceof JetStreamApiError) || error.errorCode === 0) throw error;
      return error.errorCode === errorCodes.insufficientStorage;
    }
  }

  private async request<Response>(api: JetStreamApi, subject: string, body?: object): Promise<Response | undefined> {
    try {
      return this.forbidden.has(subject) ? undefined : await api.request<Response>(subject, body);
    } catch (error) {
      if (!isForbidden(error)) throw error;
      this.forbidden.add(subject);
      return undefined;
    }
  }
}

interface Usage {
  readonly storage: number;
  readonly memory: number;
}

/** -1 means unlimited. */
interface Limits {
  readonly max_storage: number;
  readonly max_memory: number;
}

/** The response of `/jsz`, and where it came from. */
interface Server extends Usage {
  readonly host: string;
  readonly server_id: string;
  readonly config: Limits;
  readonly meta_cluster?: { readonly name?: string; readonly cluster_size?: number };
}

const minProbedBytes = 1_000_000;
const monitoringTimeoutMs = 2_000;

function describeUsage(owner: string, { storage, memory }: Usage, limits: Limits): string[] {
  const describe = (kind: string, used: number, limit: number): string[] =>
    limit > 0 && used >= limit * nearLimit
      ? [`${owner} uses ${formatBytes(used)} of its ${formatBytes(limit)} of ${kind} storage`]
      : [];
  return [...describe('file', storage, limits.max_storage), ...describe('memory', memory, limits.max_memory)];
}
