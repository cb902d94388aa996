import { MonitoringError } from '../core/errors/stores-and-tools.js';
import { mergeChannels, mergeClient, mergeClients, mergeStores } from './merge-pages.js';
import { MonitoredServers } from './monitored-servers.js';
import type { StanMonitoringOptions } from './monitoring-options.js';
import { resolveMonitoringOptions, splitUrls } from './monitoring-options.js';
import type { MonitoringResponse, Query } from './monitoring-request.js';
import { requestEndpoint } from './monitoring-request.js';
import type { Channelsz, Channelz, Clientsz, Clientz, Page, Serverz, Storez } from './streaming-types.js';

/** The server's default limit (defaultMonitorListLimit). */
const pageSize = 1_024;

/**
 * A typed client for the server's monitoring endpoints, which returns their responses unchanged. In a cluster it
 * queries the leader. Methods do not retry, and reject with a MonitoringError (STAN_MONITORING_FAILED) on an unexpected
 * response.
 * @throws InvalidOptionError (STAN_INVALID_OPTION) from the constructor
 * @publicApi
 */
export class StanMonitoring {
  private readonly servers: MonitoredServers;

  constructor(options: StanMonitoringOptions = {}) {
    const { url, timeoutMs } = resolveMonitoringOptions(options);
    this.servers = new MonitoredServers(splitUrls(url).map((one) => ({ url: new URL(one), timeoutMs })));
  }

  /** General server information; with partitioning, that of the first server. */
  async serverz(): Promise<Serverz> {
    const [response] = await this.request('serverz');
    return expectBody<Serverz>(response, 'version');
  }

  /**
   * The ids of the active servers; more than one with partitioning.
   * @internal
   */
  async serverIds(): Promise<string[]> {
    return (await this.request('serverz')).map((response) => expectBody<Serverz>(response, 'server_id').server_id);
  }

  /**
   * Whether this server is the active member of a fault tolerance group; false for a standby, and outside such a group.
   * For a raft cluster, see `role` in `serverz()`.
   */
  async isFTActive(): Promise<boolean> {
    const [{ status }] = await this.request('isFTActive');
    // STAN 0.17 has no such endpoint.
    if (status === 404) return (await this.serverz()).state === 'FT_ACTIVE';
    return status === 200;
  }

  /** The store's type, limits and totals. */
  async storez(): Promise<Storez> {
    return mergeStores((await this.request('storez')).map((response) => expectBody<Storez>(response, 'limits')));
  }

  /** One page of the clients, sorted by id. */
  async clientsz(query: PageQuery = {}): Promise<Clientsz> {
    return this.requestPage<Clientsz>('clientsz', query, 'clients', mergeClients);
  }

  /** One client, or `undefined` if it does not exist. */
  async clientz(clientId: string, query: RowQuery = {}): Promise<Clientz | undefined> {
    const responses = await this.request('clientsz', { client: clientId, ...toPageParams(query) });
    const known = responses
      .filter((response) => !isUnknown(response, 'Client'))
      .map((response) => expectBody<Clientz>(response, 'id'));
    return known.length === 0 ? undefined : known.reduce(mergeClient);
  }

  /** One page of the channels, sorted by name: only their names, or their details if `subscriptions` is set. */
  async channelsz(query: PageQuery = {}): Promise<Channelsz> {
    return this.requestPage<Channelsz>('channelsz', query, 'total', mergeChannels);
  }

  /** One channel, or `undefined` if it does not exist. */
  async channelz(name: string, query: RowQuery = {}): Promise<Channelz | undefined> {
    const responses = await this.request('channelsz', { channel: name, ...toPageParams(query) });
    const known = responses.find((response) => !isUnknown(response, 'Channel'));
    return known === undefined ? undefined : expectBody<Channelz>(known, 'name');
  }

  /** All clients, page by page. A client that connects or leaves meanwhile may be missing or come twice. */
  async *clients(query: RowQuery = {}): AsyncGenerator<Clientz, void, undefined> {
    for (let offset = 0; ; offset += pageSize) {
      const { clients, total } = await this.clientsz({ ...query, limit: pageSize, offset });
      yield* clients;
      if (offset + pageSize >= total) return;
    }
  }

  /**
   * All channels with their subscriptions, page by page. A channel that is created or deleted meanwhile may cause
   * another to be missed or repeated.
   */
  async *channels(): AsyncGenerator<Channelz, void, undefined> {
    for (let offset = 0; ; offset += pageSize) {
      const { channels = [], total } = await this.channelsz({ subscriptions: true, limit: pageSize, offset });
      yield* channels;
      if (offset + pageSize >= total) return;
    }
  }

  /** One response, or one per partition. */
  private async request(
    path: string,
    query: Query = {},
  ): Promise<readonly [MonitoringResponse, ...MonitoringResponse[]]> {
    const active = await this.servers.getActive();
    const responses = await Promise.all(active.map((endpoint) => requestEndpoint(endpoint, path, query)));
    return responses as [MonitoringResponse, ...MonitoringResponse[]];
  }

  private async requestPage<Body extends Page>(
    path: string,
    query: PageQuery,
    field: keyof Body & string,
    merge: (pages: readonly Body[], range: { readonly offset: number; readonly limit: number }) => Body,
  ): Promise<Body> {
    const [only, ...others] = await this.request(path, toPageParams(query));
    if (others.length === 0) return expectBody<Body>(only, field);
    const { offset = 0, limit = pageSize } = query;
    // The rows of a page may all come from one server.
    const responses = await this.request(path, toPageParams({ ...query, offset: 0, limit: offset + limit }));
    return merge(
      responses.map((response) => expectBody<Body>(response, field)),
      { offset, limit },
    );
  }
}

/**
 * Selects a page of a list. The default is the first 1024 rows, without subscriptions.
 * @publicApi
 */
export interface PageQuery {
  /** The maximum number of rows: a whole number from 1. */
  readonly limit?: number;
  /** Rows to skip: a whole number from 0. */
  readonly offset?: number;
  readonly subscriptions?: boolean;
}

/**
 * Whether a row comes with its subscriptions.
 * @publicApi
 */
export type RowQuery = Pick<PageQuery, 'subscriptions'>;

function toPageParams({ limit, offset, subscriptions }: PageQuery): Query {
  return { limit, offset, subs: subscriptions === true ? 1 : undefined };
}

/** Checks for a known field, since the URL may point at some other HTTP service. */
function expectBody<Body>(response: MonitoringResponse, field: keyof Body & string): Body {
  if (response.status !== 200)
    throw new MonitoringError(response.url, `HTTP ${response.status}`, { status: response.status });
  if (response.body?.[field] === undefined)
    throw new MonitoringError(response.url, `a response without "${field}"`, { status: 200 });
  return response.body as unknown as Body;
}

/** The server's own 404 names the missing client or channel. Any other 404 comes from a different service. */
function isUnknown({ status, text }: MonitoringResponse, kind: 'Client' | 'Channel'): boolean {
  return status === 404 && text.startsWith(`${kind} `);
}
