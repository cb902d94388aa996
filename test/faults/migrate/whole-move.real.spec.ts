// @module-tag starts-first
import { expect, it } from 'vitest';
import { pauseFor, systemClock } from '../../../lib/core/util/clock.js';
import { finishMove } from '../../../lib/migrate/finish-move.js';
import { openStreams } from '../../../lib/migrate/open-streams.js';
import { listServices } from '../../../lib/migrate/positions/list-services.js';
import { moveService, moveServiceBack } from '../../../lib/migrate/positions/move-service.js';
import { readChannels } from '../../../lib/migrate/endpoints/channel-state.js';
import type { Endpoints } from '../../../lib/migrate/endpoints/endpoints.js';
import { MigrationError } from '../../../lib/migrate/endpoints/migration.error.js';
import { verifyCopy } from '../../../lib/migrate/verify-copy.js';
import type { VerifiedChannel } from '../../../lib/migrate/verify-copy.js';
import { getSeeds } from '../../support/scope.js';
import { eventually, quietFor } from '../../support/wait.js';
import { between, pick, seededRandom } from '../nemesis/random.js';
import type { Random } from '../nemesis/random.js';
import { KilledCommands } from './whole-move/commands.js';
import { MoveServers } from './whole-move/servers.js';
import type { Layout } from './whole-move/servers.js';
import { Publisher, Service } from './whole-move/shop.js';

const seeds = getSeeds();

const layouts: readonly Layout[] = ['cluster', 'real', 'embedded', 'real'];

/** STAN rejects two channel names that differ only in case. */
const channelNames = ['ticket:created', 'Ticket.created', 'квиток', '注文.作成', 'a\u00a0b', 'a_b', '%20'];
/** After a restart, a server of a JetStream cluster no longer routes a subject that contains a Unicode space. */
const clusterChannelNames = channelNames.map((name) => name.replace('\u00a0', '·'));
const serviceNames = ['orders', 'Orders', 'mail room', 'склад', 'a.b', 'a_b'];

const hourMs = 3_600_000;

/** Needs `npm run build`, like the other tests in this folder. */
it.each(seeds.map((seed) => ({ seed, layout: layouts[seed % layouts.length] ?? 'real' })))(
  'a full migration loses and repeats no event, with seed $seed ($layout)',
  async ({ seed, layout }) => {
    const random = seededRandom(seed);
    const channels = some(random, layout === 'cluster' ? clusterChannelNames : channelNames, between(random, 2, 4));
    // The channels keep dropping old events, but retain each for much longer than any outage of a service or the
    // copier.
    const limits = pick(random, [[], ['-mm', '500'], ['-max_age', '15m']]);
    // With its cache, a SQL store forgets acks in a restart [STAN-SQL-4]. Other stores ignore the flag.
    const servers = await MoveServers.start(layout, [...limits, '--sql_no_caching']);
    const commands = new KilledCommands(servers.migration, random, pick(random, [0, hourMs, -hourMs]));
    const services = some(random, serviceNames, 3).map((name, index) => {
      const hasGroup = index > 0;
      // In a cluster, killing the leader can make STAN forget another member's pending events [STAN-FO-5].
      const instances = hasGroup && layout !== 'cluster' ? between(random, 1, 2) : 1;
      const own = some(random, channels, between(random, 1, channels.length));
      return new Service(name, { channels: own, instances, hasGroup, clientId: `service-${index}` }, servers);
    });
    await Promise.all(services.map((service) => service.start('stan')));
    const publishers = ['web', 'import'].map((name) => new Publisher(name, servers, channels));
    const killer = new AbortController();
    const killing = killServers(servers, seededRandom(seed + 1_000), {
      signal: killer.signal,
      note: (text) => commands.note(text),
    });
    commands.keepCopying();
    await commands.run('status', async (endpoints) => {
      if ((await readChannels(endpoints)).some(({ stream, behind }) => stream === undefined || behind > 0))
        throw new Error('not level');
    });
    const stoppedAt = new Map<string, number>();
    const move = async (service: Service) => {
      stoppedAt.set(service.name, performance.now());
      await service.stop();
      await commands.run(`service ${service.name}`, (endpoints) => moveService(endpoints, service.selection, ignore));
      await service.start('jetstream');
    };
    for (const service of services) {
      await move(service);
      if (random() < 0.4) {
        await quietFor(between(random, 0, 2_000));
        await service.stop();
        await commands.run(`back ${service.name}`, (endpoints) =>
          moveServiceBack(endpoints, service.selection, ignore),
        );
        await service.start('stan');
        await quietFor(between(random, 0, 2_000));
        await move(service);
      }
    }
    // A new STAN leader may have an older position, and `open` then asks to move that service again [STAN-FO-11].
    const hasNewLeader = (name: string) => servers.hasElectedOnStanSince(stoppedAt.get(name) ?? Infinity);
    for (;;) {
      const names = await commands.run('open', (endpoints) => openOrListUnmoved(endpoints, hasNewLeader));
      if (names.length === 0) break;
      for (const service of services) if (names.includes(service.name)) await move(service);
    }
    for (const publisher of publishers) await publisher.restart('jetstream');
    await commands.run('finish', finishMove);
    killer.abort();
    await killing;
    await commands.run('verify', verify);
    await Promise.all(publishers.map((publisher) => publisher.stop()));
    const published = new Map(publishers.flatMap((publisher) => [...publisher.published]));
    for (const service of services) {
      const { name } = service;
      const isComplete = () => service.missing(published).length === 0;
      await eventually(isComplete, { what: `${name} to handle all events`, timeoutMs: 30_000 }).catch(() => undefined);
      expect({ name, lost: service.missing(published) }).toEqual({ name, lost: [] });
      expect({ name, twice: service.repeated(published) }).toEqual({ name, twice: [] });
    }
    expect(published.size).toBeGreaterThan(400);
  },
  900_000,
);

const ignore = (): void => undefined;

/** Returns the names of the services that keep the streams closed, if all of them are excused. */
async function openOrListUnmoved(endpoints: Endpoints, isExcused: (name: string) => boolean): Promise<string[]> {
  try {
    await openStreams(endpoints);
    return [];
  } catch (error) {
    if (!(error instanceof MigrationError) || error.problem !== 'too-early') throw error;
    const { services } = await listServices(endpoints);
    const unmoved = services.filter(({ positions }) => positions.some(({ location }) => location !== 'moved'));
    const names = unmoved.map(({ name }) => name);
    if (names.length === 0 || !names.every(isExcused)) throw error;
    return names;
  }
}

async function verify(endpoints: Endpoints): Promise<void> {
  const channels: VerifiedChannel[] = [];
  await verifyCopy(endpoints, (channel) => channels.push(channel));
  for (const found of channels) expect(found).toMatchObject({ missing: [], different: [] });
}

interface KillOptions {
  readonly signal: AbortSignal;
  readonly note: (text: string) => void;
}

/** Kills one server at a time, at random moments, until it is stopped. */
async function killServers(servers: MoveServers, random: Random, { signal, note }: KillOptions): Promise<void> {
  const brokers = (['stan', 'jetstream'] as const).filter((side) => servers.canKill(side));
  for (;;) {
    await pauseFor(systemClock, between(random, 2_000, 20_000), signal).catch(() => undefined);
    if (signal.aborted) return;
    const side = pick(random, brokers);
    note(`the server of ${side} is killed`);
    await servers.kill(side, between(random, 0, 2_000));
    note('it is back');
  }
}

/** A random subset, in the original order. */
function some<T>(random: Random, items: readonly T[], count: number): T[] {
  const left = [...items];
  while (left.length > count) left.splice(between(random, 0, left.length - 1), 1);
  return left;
}
