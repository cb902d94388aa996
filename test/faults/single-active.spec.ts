// @module-tag starts-first
// With `singleActive`, no event overlaps or overtakes its predecessor in the lane, whatever happens to members and
// servers.
import { connect } from '@nats-io/transport-node';
import type { StanClientOptions } from 'nestjs-stan';
import { durableQueue } from 'nestjs-stan';
import { jetstream } from 'nestjs-stan/jetstream';
import { describe, expect, it } from 'vitest';
import { showWhenTestFails } from '../support/cleanup.js';
import type { Contract } from '../support/contract.js';
import { contract, emitAll, listenerFor, upTo } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { startJetStreamCluster } from '../support/jetstream-topologies.js';
import { natsServerMinor } from '../support/real-server.js';
import { getSeeds } from '../support/scope.js';
import type { ServiceProcess } from '../support/service-process.js';
import { startServiceProcess } from '../support/service-process.js';
import { startStanClient } from '../support/stan-app.js';
import type { TcpProxy } from '../support/tcp-proxy.js';
import { startTcpProxy } from '../support/tcp-proxy.js';
import { eventually, quietFor } from '../support/wait.js';

const [eventCount, laneCount, memberCount] = [1_200, 50, 3];
/** One fault is injected per this many events. */
const portion = 200;

interface Member {
  readonly process: ServiceProcess;
  killedAtMs: number;
}

interface Run {
  readonly id: number;
  readonly fromMs: number;
  readonly toMs: number;
  readonly isDone: boolean;
}

/** The broker and subject under test. */
interface Target {
  readonly url: string;
  readonly subject: string;
  readonly driver: StanClientOptions['driver'];
  /** Kills and restarts the server that holds the stream. */
  killServer(): Promise<void>;
}

contract(
  'singleActive under faults',
  (t) => {
    const oneServer = (): Target => ({
      url: t.broker.url,
      subject: fresh('changed'),
      driver: t.broker.driver,
      killServer: () => t.broker.restart(),
    });
    const cluster = async (): Promise<Target> => {
      const subject = fresh('changed');
      const { entrances, leader } = await startJetStreamCluster(subject);
      const url = entrances.map((node) => node.url).join(',');
      const killServer = async () => (await leader()).restart();
      return { url, subject, driver: jetstream({ stream: { replicas: 3 } }), killServer };
    };

    const targets = { 'one server': oneServer, 'a cluster': cluster };

    describe.each(Object.entries(targets))('on %s of nats-server 2.11 or later', (_, start) => {
      for (const seed of getSeeds()) {
        it.skipIf(natsServerMinor() < 11)(
          `keeps the order of each lane while readers are killed, stopped and replaced, and servers killed (seed ${seed})`,
          async ({ annotate }) => {
            const runs = await run(t, await start(), { seed });
            const again = runs.filter(({ isDone }) => isDone).length - eventCount;
            await annotate(`${eventCount} events, ${again} handled again`);
            expect({ beside: findOverlaps(runs), before: findOvertakers(runs) }).toEqual({
              beside: [],
              before: [],
            });
          },
        );
      }
    });

    it.skipIf(natsServerMinor() < 11).each([
      ['refuses', (proxy: TcpProxy) => proxy.refuse()],
      ['swallows', (proxy: TcpProxy) => proxy.swallow()],
    ])('keeps the order of a lane while the network %s what the reader sends', async (_, cutOff) => {
      const subject = fresh('changed');
      const ended: { readonly id: number; readonly by: number }[] = [];
      let running = 0;
      let besideCount = 0;
      const handle = (by: number) => async (id: number) => {
        running += 1;
        if (running > 1) besideCount += 1;
        await quietFor(200);
        running -= 1;
        ended.push({ id, by });
      };
      await emitAll(await t.client(), subject, upTo(40));
      const group = { ...durableQueue(fresh('orders')), startAt: 'first', ackWaitMs: 4_000, maxInFlight: 40 } as const;
      const options = { ...group, singleActive: true, lane: () => 'one' } as const;
      const proxies = [];
      for (const by of [0, 1]) {
        const proxy = await startTcpProxy(() => t.broker.port);
        proxies.push(proxy);
        await t.app({ server: { servers: proxy.url }, controllers: [listenerFor(subject, options, handle(by))] });
      }
      const { by: reader } = await eventually(() => ended[0] ?? false);
      cutOff(proxies[reader]!);
      await eventually(() => new Set(ended.map(({ id }) => id)).size === 40, { timeoutMs: 60_000 });
      expect(besideCount).toBe(0);
      expect(ended.at(-1)!.by).not.toBe(reader);
    });

    it('reorders events without singleActive, which shows that the test detects it', async () => {
      const runs = await run(t, oneServer(), { seed: undefined });
      expect(findOverlaps(runs).length + findOvertakers(runs).length).toBeGreaterThan(0);
    });
  },
  { clock: 'real', needs: ['nack'] },
);

/** Handles all events with three members. A seed adds reader changes, failing events and faults. */
async function run(t: Contract, target: Target, { seed }: { readonly seed: number | undefined }): Promise<Run[]> {
  const { url, subject, driver } = target;
  const group = fresh('orders');
  const all: Member[] = [];
  const start = async (index: number) => {
    const process = await startServiceProcess({
      url,
      clusterId: t.broker.clusterId,
      subject,
      group,
      laneCount,
      broker: t.name,
      workMs: 20,
      clientId: `${group}-${index}`,
      ...(seed !== undefined && { failEvery: 97 }),
      // No broker keeps the order if a handler outlasts its ack wait, which can happen on a starved machine.
      subscription: { ackWaitMs: 5_000, maxInFlight: 32, ...(seed !== undefined && { singleActive: true }) },
    });
    const member = { process, killedAtMs: Infinity };
    all.push(member);
    return member;
  };
  const client = await startStanClient({ url, clusterId: t.broker.clusterId, driver });
  // Creates the stream with this driver's settings.
  await client.emitAsync(subject, 0);
  const members = await Promise.all(Array.from({ length: memberCount }, (_, index) => start(index)));
  const lastAtMs = ({ process: { facts } }: Member) => facts.at(-1)?.atMs ?? 0;
  const replaceReader = async (signal: NodeJS.Signals) => {
    const reader = members.toSorted((one, other) => lastAtMs(other) - lastAtMs(one))[0]!;
    reader.process.kill(signal);
    await reader.process.ended();
    reader.killedAtMs = nowMs();
    const index = members.indexOf(reader);
    members[index] = await start(index);
  };
  const random = createRandom(seed ?? 0);
  const faults = Object.entries({
    'kill the reader': () => replaceReader('SIGKILL'),
    'stop the reader': () => replaceReader('SIGTERM'),
    'unpin the reader': () => chooseReader(target),
    'kill the server': () => target.killServer(),
  });
  const injected: { fault: string; atMs: number }[] = [];
  const listRuns = () => all.flatMap(({ process: { facts }, killedAtMs }) => runsOf(facts, killedAtMs));
  showWhenTestFails(() => {
    const runs = listRuns();
    const lanes = new Set([...findOverlaps(runs), ...findOvertakers(runs)].map(({ id }) => id % laneCount));
    const reports = all.flatMap(({ process: { facts } }, member) => facts.map((fact) => ({ member, ...fact })));
    const inLanes = reports.filter(({ started, done, failed }) => lanes.has((started ?? done ?? failed)! % laneCount));
    const timeline = [...injected, ...inLanes].sort((one, other) => one.atMs - other.atMs);
    return timeline.map((line) => JSON.stringify(line)).join('\n');
  });
  let next: typeof faults = [];
  const doneCount = () => new Set(all.flatMap(({ process }) => process.done)).size;
  for (let from = 0; from < eventCount; from += portion) {
    const ids = Array.from({ length: portion }, (_, index) => from + index);
    await emitAll(
      client,
      subject,
      ids.filter((id) => id > 0),
    );
    const faultAt = from + Math.floor(random() * portion);
    await eventually(() => doneCount() >= faultAt, { timeoutMs: 60_000, intervalMs: 1 });
    if (seed === undefined) continue;
    if (next.length === 0) next = [...faults];
    const [fault, inject] = next.splice(Math.floor(random() * next.length), 1)[0]!;
    injected.push({ fault, atMs: nowMs() });
    await inject();
  }
  await eventually(() => expect(doneCount()).toBe(eventCount), { timeoutMs: 60_000, intervalMs: 100 });
  return listRuns();
}

/** The clock that all processes share. */
const nowMs = () => Number(process.hrtime.bigint()) / 1e6;

/** Makes the server pin another reader while the current one is alive. */
async function chooseReader({ url, subject }: Target): Promise<void> {
  const connection = await connect({ servers: url.split(',') });
  const ask = async (name: string, body: object) =>
    (await connection.request(`$JS.API.${name}`, JSON.stringify(body))).json<Record<string, readonly string[]>>();
  const [stream] = (await ask('STREAM.NAMES', { subject }))['streams'] ?? [];
  const [consumer] = (await ask(`CONSUMER.NAMES.${stream}`, {}))['consumers'] ?? [];
  const response = await ask(`CONSUMER.UNPIN.${stream}.${consumer}`, { group: 'active' });
  expect(response).not.toHaveProperty('error');
  await connection.close();
}

function runsOf(facts: ServiceProcess['facts'], killedAtMs: number): Run[] {
  return facts
    .filter(({ started }) => started !== undefined)
    .map(({ started: id, atMs: fromMs }) => {
      const end = facts.find(({ done, failed, atMs }) => (done ?? failed) === id && atMs >= fromMs);
      return { id: id!, fromMs, toMs: end?.atMs ?? killedAtMs, isDone: end?.done !== undefined };
    });
}

const lanesOf = (runs: readonly Run[]) =>
  Array.from({ length: laneCount }, (_, lane) =>
    runs.filter(({ id }) => id % laneCount === lane).sort((one, other) => one.fromMs - other.fromMs),
  );

/** Runs that overlapped the previous run in their lane. */
const findOverlaps = (runs: readonly Run[]) =>
  lanesOf(runs).flatMap((lane) => lane.filter(({ fromMs }, index) => index > 0 && fromMs < lane[index - 1]!.toMs));

/** Runs that started before their predecessor in the lane had succeeded. */
const findOvertakers = (runs: readonly Run[]) =>
  lanesOf(runs).flatMap((lane) =>
    lane.filter(
      ({ id, fromMs }) =>
        id >= laneCount && !lane.some((one) => one.id === id - laneCount && one.isDone && one.toMs <= fromMs),
    ),
  );

function createRandom(seed: number): () => number {
  let state = seed;
  return () => {
    state = (state * 1_103_515_245 + 12_345) % 2 ** 31;
    return state / 2 ** 31;
  };
}
