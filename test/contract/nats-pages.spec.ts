import { beforeEach, describe, expect, it } from 'vitest';
import { contract } from '../support/contract.js';
import { stanServerMinor } from '../support/real-server.js';

const words = (text: string): string[] => text.trim().split(/\s+/);

/** The fields of a NATS server without accounts, routes or JetStream, in the server's order. */
const fields = {
  '/connz': words('server_id now num_connections total offset limit connections'),
  '/jsz': words(`server_id now disabled config memory storage reserved_memory reserved_storage accounts ha_assets api
    streams consumers messages bytes`),
};

contract(
  'NATS monitoring endpoints',
  (t) => {
    const get = (path: string) => fetch(`${t.broker.monitoringUrl}${path}`);
    const json = async (path: string) => (await (await get(path)).json()) as Record<string, unknown>;

    beforeEach(({ skip }) => {
      skip(t.name === 'real' && stanServerMinor() < 25, 'the embedded broker has the pages of STAN 0.25');
    });

    describe('the endpoint', () => {
      it.each(Object.entries(fields))('%s has the fields of the real server', async (path, expected) => {
        await t.rawClient();
        const response = await get(path);
        expect([response.status, response.headers.get('content-type')]).toEqual([200, 'application/json']);
        expect(Object.keys((await response.json()) as object)).toEqual(expected);
      });
    });

    describe('a connection', () => {
      interface Row {
        readonly cid: number;
        readonly in_msgs: number;
        readonly subscriptions: number;
        readonly subscriptions_list?: string[];
        readonly subscriptions_list_detail?: { readonly subject: string; readonly cid: number }[];
      }
      const rows = async (query: string) =>
        ((await json(`/connz?limit=100000&${query}`)) as { connections: Row[] }).connections;
      /** The connection that a raw client has just opened, which has the highest id. */
      const newest = async () => (await rows('')).at(-1)!;

      it('is listed with its counters and, on request, its subscriptions', async () => {
        await t.rawClient();
        const row = await newest();
        expect(row).toMatchObject({ kind: 'Client', type: 'nats', ip: '127.0.0.1', lang: 'node' });
        // The server counts a message after it has processed it, so the reply can arrive first.
        await t.eventually(async () => expect((await rows(`cid=${row.cid}`))[0]?.in_msgs).toBeGreaterThan(0));
        expect(row.subscriptions).toBeGreaterThan(0);
        const [withSubjects] = await rows(`cid=${row.cid}&subs=1`);
        expect(withSubjects?.subscriptions_list).toHaveLength(row.subscriptions);
        const [withDetails] = await rows(`cid=${row.cid}&subs=detail`);
        expect(withDetails?.subscriptions_list_detail?.map(({ cid }) => cid)).toContain(row.cid);
      });

      it('is not listed after it has closed', async () => {
        const client = await t.rawClient();
        const { cid } = await newest();
        await client.close();
        await t.eventually(async () => (await rows(`cid=${cid}`)).length === 0);
      });
    });

    describe('an invalid query', () => {
      it.each([
        ['/connz?sort=nonsense', 'invalid sorting option: nonsense'],
        ['/connz?sort=stop', 'sort by stop only valid on closed connections'],
        ['/connz?limit=ten', `Error decoding int for 'limit': strconv.Atoi: parsing "ten": invalid syntax`],
        ['/connz?auth=maybe', `Error decoding boolean for 'auth': strconv.ParseBool: parsing "maybe": invalid syntax`],
        ['/connz?state=half', 'Error decoding state for half'],
      ])('%s returns 400 with the reason', async (path, reason) => {
        const response = await get(path);
        expect([response.status, await response.text()]).toEqual([400, reason]);
      });
    });
  },
  { needs: ['stanWire'] },
);
