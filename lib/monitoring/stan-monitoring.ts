import { MonitoringError } from '../core/errors/stores-and-tools.js';
import type { StanMonitoringOptions } from './monitoring-options.js';
import { mergeChannels, mergeClient, mergeClients, mergeStores } from './merge-pages.js';
import { MonitoredServers } from './monitored-servers.js';
import { resolveMonitoringOptions, splitUrls } from './monitoring-options.js';
import type { MonitoringResponse, Query } from './monitoring-request.js';
import { requestEndpoint } from './monitoring-request.js';
import type { Channelsz, Channelz, Clientsz, Clientz, Page, Serverz, Storez } from './streaming-types.js';

/** What the server itself takes if no limit is given (defaultMonitorListLimit). */
const pageSize = 1_024;

/**
 * A client of the server's monitoring endpoints, in the server's own words: what it says is returned as it is. Each
 * method asks once, of a cluster the server in charge, and rejects with a MonitoringError (STAN_MONITORING_FAILED) if the answer is not as it should be.
 * @throws InvalidOptionError (STAN_INVALID_OPTION) from the constructor
 * @publicApi
 */
export class StanMonitoring {
  private readonly servers: MonitoredServers;

  constructor(options: StanMonitoringOptions = {}) {
    const { url, timeoutMs } = resolveMonitoringOptions(options);
    this.servers = new MonitoredServers(splitUrls(url).map((one) => ({ url: new URL(one), timeoutMs })));
  }

  /** The server as a whole; the first one of those that share the channels. */
  async serverz(): Promise<Serverz> {
    const [response] = await this.request('serverz');
    return expectBody<Serverz>(response, 'version');
  }

  /**
   * The ids of those that answer: more than one if they share the channels.
   * @internal
   */
  async serverIds(): Promise<string[]> {
    return (await this.request('serverz')).map((response) => expectBody<Serverz>(response, 'server_id').server_id);
  }

  /**
   * Whether this server is the active one of a fault tolerance group; false for a standby, and for a server that belongs to
   * no such group. Of a raft cluster `serverz()` tells, by `role`.
   */
  async isFTActive(): Promise<boolean> {
    const [{ status, url }] = await this.request('isFTActive');
    if (status === 404) throw new MonitoringError(url, 'HTTP 404', { status });
    return status === 200;
  }

  /** The store, its limits and what is in it. */
  async storez(): Promise<Storez> {
    return mergeStores((await this.request('storez')).map((response) => expectBody<Storez>(response, 'limits')));
  }

  /** One page of the clients, sorted by id. */
  async clientsz(query: PageQuery = {}): Promise<Clientsz> {
    return this.requestPage<Clientsz>('clientsz', query, 'clients', mergeClients);
  }

  /** One client, or `undefined` if the server knows none of this id. */
  async clientz(clientId: string, query: RowQuery = {}): Promise<Clientz | undefined> {
    const responses = await this.request('clientsz', { client: clientId, ...toPageParams(query) });
    const known = responses
      .filter((response) => !isUnknown(response, 'Client'))
      .map((response) => expectBody<Clientz>(response, 'id'));
    return known.length === 0 ? undefined : known.reduce(mergeClient);
  }

  /** One page of the channels, sorted by name: their names, or, with subscriptions asked for, the channels themselves. */
  async channelsz(query: PageQuery = {}): Promise<Channelsz> {
    return this.requestPage<Channelsz>('channelsz', query, 'total', mergeChannels);
  }

  /** One channel, or `undefined` if the server has none of this name. */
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

  /** All channels with their subscriptions, page by page. One made or deleted meanwhile may be missing or come twice. */
  async *channels(): AsyncGenerator<Channelz, void, undefined> {
    for (let offset = 0; ; offset += pageSize) {
      const { channels = [], total } = await this.channelsz({ subscriptions: true, limit: pageSize, offset });
      yield* channels;
      if (offset + pageSize >= total) return;
    }
  }

  /** One answer, or one from each of the servers that share the channels. */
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
 * Which page of a list, and whether each row comes with its subscriptions. Left out: the first 1024 rows, without.
 * @publicApi
 */
export interface PageQuery {
  /** Rows at most: a whole number from 1. */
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

/** Another HTTP service answers too: the expected field shows that this is a monitoring port. */
function expectBody<Body>(response: MonitoringResponse, field: keyof Body & string): Body {
  if (response.status !== 200)
    throw new MonitoringError(response.url, `HTTP ${response.status}`, { status: response.status });
  if (response.body?.[field] === undefined)
    throw new MonitoringError(response.url, `an answer without "${field}"`, { status: 200 });
  return response.body as unknown as Body;
}

/** The server says which kind of row it does not know; any other 404 comes from a port that is not its own. */
function isUnknown({ status, text }: MonitoringResponse, kind: 'Client' | 'Channel'): boolean {
  return status === 404 && text.startsWith(`${kind} `);
}
