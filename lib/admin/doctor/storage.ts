import { formatBytes } from '../../core/format.js';
import type { NatsConnection } from '../../drivers/jetstream/connection/vendor-internals.js';
import { isForbidden, JetStreamApiError } from '../../drivers/jetstream/jetstream-api.js';
import type { JetStreamApi } from '../../drivers/jetstream/jetstream-api.js';
import type { Session } from '../shared/session.js';
import { nearLimit } from './snapshot.js';

/** Finds JetStream storage that is nearly full: that of the account, and that of a server outside a cluster. */
export class StorageMonitor {
  /** The server logs each violation, so a request that it has forbidden is not repeated. */
  private readonly forbidden = new Set<string>();

  constructor(private readonly session: Session) {}

  async findFull(): Promise<string[]> {
    const api = await this.session.jetStreamApi();
    const account = api === undefined ? undefined : await this.request<Account>(api, 'INFO');
    if (api === undefined || account === undefined) return [];
    const full = Object.values(account.tiers ?? [account]).flatMap(({ storage, memory, limits }) => [
      ...describeUsage('file', storage, limits.max_storage),
      ...describeUsage('memory', memory, limits.max_memory),
    ]);
    const { info } = (await this.session.connect()).driver.native() as NatsConnection;
    // An account's own limit is reserved on the server in full.
    const isUnlimited = account.tiers === undefined && account.limits.max_storage < 0;
    if (!isUnlimited || info?.cluster !== undefined || !(await this.isServerFull(api, account))) return full;
    return [
      ...full,
      `${formatBytes(account.storage)} are stored, which leaves less than 20 % of the server's max_file_store`,
    ];
  }

  /**
   * No request returns the server's limit to a client. But the server compares the `max_bytes` of a new stream with it
   * before it validates the rest, so an invalid configuration tests the limit and creates nothing.
   */
  private async isServerFull(
    api: JetStreamApi,
    { storage, reserved_storage: reserved = 0 }: Account,
  ): Promise<boolean> {
    // nats-server 2.10 adds -1 for each stream without `max_bytes`, and the unsigned sum wraps around.
    const bytes = Math.ceil(storage / nearLimit) - (Number.isSafeInteger(reserved) ? reserved : 0);
    if (bytes < minProbedBytes) return false;
    const name = 'nestjs-stan-storage-check';
    const config = { name, storage: 'file', max_bytes: bytes, subjects: [name, name], duplicate_window: -1 };
    return this.request(api, `STREAM.CREATE.${name}`, config).then(
      () => false,
      (error: unknown) => error instanceof JetStreamApiError && error.errorCode === insufficientStorage,
    );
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

interface Account {
  readonly storage: number;
  readonly memory: number;
  readonly reserved_storage?: number;
  /** -1 means unlimited. */
  readonly limits: { readonly max_storage: number; readonly max_memory: number };
  readonly tiers?: Readonly<Record<string, Account>>;
}

const insufficientStorage = 10_047;
const minProbedBytes = 1_000_000;

function describeUsage(kind: string, used: number, limit: number): string[] {
  const isFull = limit > 0 && used >= limit * nearLimit;
  return isFull ? [`the account uses ${formatBytes(used)} of its ${formatBytes(limit)} of ${kind} storage`] : [];
}
