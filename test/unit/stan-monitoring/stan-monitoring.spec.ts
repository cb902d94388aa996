import type { IncomingMessage, Server } from 'node:http';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { InvalidOptionError } from '../../../lib/core/errors/options.js';
import { MonitoringError } from '../../../lib/core/errors/stores-and-tools.js';
import { StanMonitoring } from '../../../lib/stan-monitoring/index.js';
import { useEventLoopTime } from '../../support/event-loop-time.js';

interface Reply {
  readonly status?: number;
  readonly body: unknown;
}

let server: Server | undefined;

/** A loopback HTTP server with scripted responses, and the requests it has received. */
async function serve(reply: (request: IncomingMessage) => Reply | undefined) {
  const requests: string[] = [];
  const headers: (string | undefined)[] = [];
  server = createServer((request, response) => {
    requests.push(request.url ?? '');
    headers.push(request.headers.authorization);
    const given = reply(request);
    if (given === undefined) return;
    response.statusCode = given.status ?? 200;
    response.end(typeof given.body === 'string' ? given.body : JSON.stringify(given.body));
  });
  await new Promise<void>((resolve) => server?.listen(0, '127.0.0.1', resolve));
  return { url: `127.0.0.1:${(server.address() as AddressInfo).port}`, requests, headers };
}

async function captureFailure(call: Promise<unknown>): Promise<MonitoringError> {
  const error: unknown = await call.then(
    () => undefined,
    (reason: unknown) => reason,
  );
  expect(error).toBeInstanceOf(MonitoringError);
  return error as MonitoringError;
}

afterEach(async () => {
  const closing = server;
  server = undefined;
  closing?.closeAllConnections();
  await new Promise((resolve) => (closing ? closing.close(resolve) : resolve(undefined)));
});

describe('StanMonitoring', () => {
  it("returns the server's response with its original field names", async () => {
    const serverz = { cluster_id: 'c', version: '0.25.6', clients: 2 };
    const { url, requests } = await serve(() => ({ body: serverz }));
    expect(await new StanMonitoring({ url: `http://${url}` }).serverz()).toEqual(serverz);
    expect(requests).toEqual(['/streaming/serverz']);
  });

  it('sends the query parameters for pages, single rows and subscriptions', async () => {
    const page = { total: 0, clients: [], limits: {}, id: 'a', name: 'a' };
    const { url, requests } = await serve(() => ({ body: page }));
    const monitoring = new StanMonitoring({ url: `http://${url}/` });
    await monitoring.storez();
    await monitoring.clientsz({ limit: 5, offset: 10 });
    await monitoring.clientz('orders-0', { subscriptions: true });
    await monitoring.channelsz({ subscriptions: true });
    await monitoring.channelz('a&b');
    expect(requests).toEqual([
      '/streaming/storez',
      '/streaming/clientsz?limit=5&offset=10',
      '/streaming/clientsz?client=orders-0&subs=1',
      '/streaming/channelsz?subs=1',
      '/streaming/channelsz?channel=a%26b',
    ]);
  });

  it('iterates over all pages', async () => {
    const names = Array.from({ length: 2_500 }, (_, index) => ({ id: `c${index}`, name: `c${index}` }));
    const { url, requests } = await serve((request) => {
      const offset = Number(new URL(request.url ?? '', 'http://h').searchParams.get('offset'));
      const rows = names.slice(offset, offset + 1_024);
      return { body: { total: names.length, clients: rows, channels: rows } };
    });
    const monitoring = new StanMonitoring({ url: `http://${url}` });
    const ids: string[] = [];
    for await (const { id } of monitoring.clients()) ids.push(id);
    expect(ids).toEqual(names.map(({ id }) => id));
    const channels: string[] = [];
    for await (const { name } of monitoring.channels()) channels.push(name);
    expect(channels).toHaveLength(2_500);
    expect(requests).toHaveLength(6);
  });

  it('returns no channels if the server omits the list', async () => {
    const { url } = await serve(() => ({ body: { total: 0 } }));
    const found: unknown[] = [];
    for await (const channel of new StanMonitoring({ url: `http://${url}` }).channels()) found.push(channel);
    expect(found).toEqual([]);
  });

  it('distinguishes a missing row from a wrong port', async () => {
    const { url } = await serve(({ url: path }) => ({
      status: 404,
      body: path?.includes('=gone')
        ? `${path.includes('client=') ? 'Client' : 'Channel'} gone not found`
        : '404 page not found',
    }));
    const monitoring = new StanMonitoring({ url: `http://${url}` });
    expect(await monitoring.clientz('gone')).toBeUndefined();
    expect(await monitoring.channelz('gone')).toBeUndefined();
    expect(await captureFailure(monitoring.channelz('page'))).toMatchObject({ status: 404, reason: 'HTTP 404' });
    expect(await captureFailure(monitoring.serverz())).toMatchObject({ status: 404 });
  });

  it('sends credentials in a header, and never prints them', async () => {
    const { url, headers } = await serve(() => ({ status: 500, body: 'no' }));
    const error = await captureFailure(new StanMonitoring({ url: `http://app:s%40cret@${url}` }).serverz());
    expect(headers).toEqual([`Basic ${Buffer.from('app:s@cret').toString('base64')}`]);
    expect(error.reason).toBe('HTTP 500 no');
    expect(`${error.message} ${error.url}`).not.toContain('cret@');
  });

  it.each([
    ['text', 'hello'],
    ['from another service', '{"ok":true}'],
    ['not an object', '7'],
  ])('rejects a response that is %s', async (_what, body) => {
    const { url } = await serve(() => ({ body }));
    expect((await captureFailure(new StanMonitoring({ url: `http://${url}` }).serverz())).reason).toContain(
      'without "version"',
    );
  });

  it.each([
    ['responds with an error', { status: 404, body: '' }, true],
    ['does not respond', undefined, false],
  ])('suggests the other driver only after a response: the server %s', async (_what, response, isSuggested) => {
    const { url } = await serve(() => response);
    const timeoutMs = response === undefined ? 30 : 10_000;
    const { message } = await captureFailure(new StanMonitoring({ url: `http://${url}`, timeoutMs }).serverz());
    expect(message.includes('NATS_DRIVER')).toBe(isSuggested);
  });

  it('times out if there is no response', async () => {
    const { url } = await serve(() => undefined);
    const error = await captureFailure(new StanMonitoring({ url: `http://${url}`, timeoutMs: 30 }).serverz());
    expect(error.reason).toBe('no response within 30 ms');
  });

  it('reports the reason if the connection is refused', async () => {
    const { url } = await serve(() => undefined);
    await new Promise((resolve) => server?.close(resolve));
    expect((await captureFailure(new StanMonitoring({ url: `http://${url}` }).serverz())).message).toContain(
      'ECONNREFUSED',
    );
  });

  it.each([
    [{ url: 'nats://h' }, 'url'],
    [{ url: 'h:8222' }, 'url'],
    [{ timeoutMs: 0 }, 'timeoutMs'],
    [{ timeout: 5 }, 'timeout'],
  ])('rejects %o, and names the option', (options, name) => {
    const make = () => new StanMonitoring(options as object);
    expect(make).toThrow(InvalidOptionError);
    expect(make).toThrow(new RegExp(`option "${name}" of StanMonitoring`));
  });
});

describe('StanMonitoring with the addresses of several servers', () => {
  const row = (name: string) => ({ name, subs_count: 1 });
  /** One port that serves each server under its own path. */
  async function serveAll(servers: Record<string, { serverz: object; channels: string[] }>, onRequest?: () => void) {
    const { url } = await serve(({ url: path = '' }) => {
      onRequest?.();
      const { pathname, searchParams } = new URL(path, 'http://host');
      const { serverz, channels } = servers[pathname.split('/')[1] ?? ''] ?? {};
      if (pathname.endsWith('serverz')) return { body: { cluster_id: 'c', version: '0.25.6', ...serverz } };
      const [offset, limit] = ['offset', 'limit'].map((name) => Number(searchParams.get(name)));
      const rows = channels?.slice(offset, (offset ?? 0) + (limit ?? 0)).map(row);
      return { body: { total: channels?.length, count: rows?.length, offset, limit, channels: rows } };
    });
    const urls = Object.keys(servers).map((name) => `http://${url}/${name}`);
    return new StanMonitoring({ url: urls.join(', ') });
  }
  const listNames = async (monitoring: StanMonitoring) => {
    const names: string[] = [];
    for await (const { name } of monitoring.channels()) names.push(name);
    return names;
  };

  it('uses the leader of a cluster', async () => {
    const monitoring = await serveAll({
      a: { serverz: { server_id: 'a', state: 'CLUSTERED', role: 'Follower' }, channels: ['old'] },
      b: { serverz: { server_id: 'b', state: 'CLUSTERED', role: 'Leader' }, channels: ['old', 'new'] },
    });
    expect(await listNames(monitoring)).toEqual(['old', 'new']);
    expect(await monitoring.serverz()).toMatchObject({ server_id: 'b' });
  });

  it.each([
    [['Follower', 'Candidate'], 'none of them is the leader'],
    [['Leader', 'Leader'], 'several claim to be the leader'],
  ])('rejects an ambiguous choice between %j', async (roles, reason) => {
    const servers = roles.map((role, index) => {
      const id = String(index);
      return [id, { serverz: { server_id: id, state: 'CLUSTERED', role }, channels: [] }] as const;
    });
    useEventLoopTime();
    let requestCount = 0;
    const monitoring = await serveAll(Object.fromEntries(servers), () => {
      requestCount += 1;
      // The time for an election runs out as the second round of requests begins.
      if (requestCount === 3) vi.advanceTimersByTime(5_000);
    });
    expect((await captureFailure(monitoring.serverz())).message).toContain(reason);
    expect(requestCount).toBe(4);
  });

  it('merges the channels of partitioned servers', async () => {
    const monitoring = await serveAll({
      a: { serverz: { server_id: 'a', state: 'STANDALONE' }, channels: ['a', 'd'] },
      b: { serverz: { server_id: 'b', state: 'STANDALONE' }, channels: ['b', 'c'] },
    });
    expect(await listNames(monitoring)).toEqual(['a', 'b', 'c', 'd']);
    const page = await monitoring.channelsz({ subscriptions: true, offset: 1, limit: 2 });
    expect(page).toMatchObject({ total: 4, count: 2, offset: 1, channels: [row('b'), row('c')] });
  });

  it('rejects servers of different clusters, and a partitioned setup with a server down', async () => {
    const mixed = await serveAll({
      a: { serverz: { server_id: 'a', state: 'STANDALONE', cluster_id: 'shop' }, channels: [] },
      b: { serverz: { server_id: 'b', state: 'STANDALONE', cluster_id: 'test' }, channels: [] },
    });
    expect((await captureFailure(mixed.serverz())).message).toContain('belong to the clusters shop and test');
    const { url } = await serve(() => ({ body: { cluster_id: 'c', server_id: 'a', state: 'STANDALONE' } }));
    const alone = new StanMonitoring({ url: [`http://${url}`, 'http://127.0.0.1:1'] });
    expect((await captureFailure(alone.storez())).message).toContain('127.0.0.1:1');
  });
});
