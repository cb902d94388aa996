// @module-tag gate-on-stan
// @module-tag starts-first
import type { ChildProcess } from 'node:child_process';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { cleanUpAfterTest } from '../support/cleanup.js';
import type { Contract } from '../support/contract.js';
import { contract } from '../support/contract.js';
import type { Effects } from '../support/effects.js';
import { effectsInMongo, effectsInPostgres } from '../support/effects.js';
import { fresh } from '../support/fresh.js';
import { describeWithMongo, useMongo } from '../support/mongodb/use-mongodb.js';
import { usePostgres } from '../support/postgres/use-postgres.js';
import { bundleProgram } from '../support/processes/bundle.js';
import { getSeeds, rounds } from '../support/scope.js';
import { eventually, quietFor } from '../support/wait.js';

const seeds = getSeeds();
/**
 * The same runs must fail without the version gate. That only checks the test itself, so a few runs on one
 * broker are enough.
 */
const seedsWithoutGate = seeds.slice(0, 3);

/** Kills per run. One is enough to show that the version gate is missing. */
const [killsWithGate, killsWithoutGate] = [2 * rounds, 1];

/** A killed database takes long to restart on a busy machine. */
const timeouts = { timeout: 600_000 };

interface Load {
  readonly keys: number;
  readonly versions: number;
}

interface Outcome {
  readonly effects: number;
  readonly outOfOrder: number;
  readonly parked: number;
}

/** Every broker redelivers the events of dead members, so the embedded ones would only add time. */
const onServers = { clock: 'real', withoutEmbedded: true } as const;

describe('PostgresEventStore', () => {
  const postgres = usePostgres();
  survivesKilledMembers({ keys: 20 * rounds, versions: 20 }, () => effectsInPostgres(postgres));
});

describeWithMongo('MongoEventStore', () => {
  const mongo = useMongo();
  const load = { keys: 25, versions: 20 };
  survivesKilledMembers(load, () => effectsInMongo(mongo));

  contract(
    'a service whose mongod is killed',
    (t) => {
      for (const seed of seeds) {
        it(`applies each event exactly once and in order (seed ${seed})`, timeouts, async ({ annotate }) => {
          const outcome = await run(t, seed, await effectsInMongo(mongo), load, {
            kill: () => mongo.server.restart(),
          });
          await annotate(figures(load, outcome));
          expect(outcome).toEqual({ effects: eventsIn(load), outOfOrder: 0, parked: 0 });
        });
      }
    },
    onServers,
  );
});

function survivesKilledMembers(load: Load, makeEffects: () => Effects | Promise<Effects>): void {
  contract(
    'a service whose members are killed',
    (t) => {
      for (const seed of seeds) {
        it(
          `applies each event exactly once and in order with the version gate (seed ${seed})`,
          timeouts,
          async ({ annotate }) => {
            const outcome = await run(t, seed, await makeEffects(), load);
            await annotate(figures(load, outcome));
            expect(outcome).toEqual({ effects: eventsIn(load), outOfOrder: 0, parked: 0 });
          },
        );
      }

      for (const seed of t.name === 'real' ? seedsWithoutGate : []) {
        it(`repeats or reorders effects without the version gate, which shows that the test detects it (seed ${seed})`, async ({
          annotate,
        }) => {
          const outcome = await run(t, seed, await makeEffects(), load, { isGated: false });
          await annotate(figures(load, outcome));
          expect(outcome.effects).toBeGreaterThan(eventsIn(load));
          expect(outcome.outOfOrder).toBeGreaterThan(0);
        });
      }
    },
    onServers,
  );
}

function eventsIn({ keys, versions }: Load): number {
  return keys * versions;
}

function figures(load: Load, { effects, outOfOrder, parked }: Outcome): string {
  return `${eventsIn(load)} events, ${effects} effects, ${outOfOrder} out of order, ${parked} parked`;
}

interface RunOptions {
  /** @defaultValue true */
  readonly isGated?: boolean;
  /** Kills something and starts it again. @defaultValue one of the members */
  readonly kill?: () => Promise<void>;
}

/** Publishes all versions out of order, a third of them twice, to two members while a process is killed repeatedly. */
async function run(
  t: Contract,
  seed: number,
  effects: Effects,
  load: Load,
  { isGated = true, kill }: RunOptions = {},
): Promise<Outcome> {
  const kills = isGated ? killsWithGate : killsWithoutGate;
  const random = createRandom(seed);
  const [subject, group] = [fresh('ticket'), fresh('orders')];
  const { url, clusterId } = t.broker;
  const settings = { url, clusterId, broker: t.name, subject, group, database: effects.database, isGated };
  const members = await Promise.all([0, 1].map((index) => startMember({ ...settings, clientId: `${group}-${index}` })));
  const killMember = async () => {
    const index = random() < 0.5 ? 0 : 1;
    const dead = once(members[index]!, 'close');
    members[index]!.kill('SIGKILL');
    await dead;
    members[index] = await startMember({ ...settings, clientId: `${group}-${index}` });
  };

  const client = await t.client();
  const events = eventsOf(load, random);
  const share = Math.ceil(events.length / kills);
  for (let from = 0; from < events.length; from += share) {
    await Promise.all(events.slice(from, from + share).map((event) => client.emitAsync(subject, event)));
    // Kill while handlers are running.
    await quietFor(random() * 500);
    await (kill ?? killMember)();
  }
  const isComplete = async () => {
    const counted = (await effects.histories()).reduce((sum, history) => sum + new Set(history).size, 0);
    return counted === eventsIn(load) && (await effects.parkedCount()) === 0;
  };
  await eventually(isComplete, {
    timeoutMs: timeouts.timeout - 60_000,
    intervalMs: 100,
    what: 'every event to be applied',
  });
  // Duplicates may still arrive, and must change nothing.
  await quietFor(2_500);
  return { ...judge(await effects.histories()), parked: await effects.parkedCount() };
}

async function startMember(settings: object): Promise<ChildProcess> {
  const program = await bundleProgram(join(import.meta.dirname, '..', 'support', 'processes', 'counting-member.mjs'));
  const child = spawn(process.execPath, [program, JSON.stringify(settings)], { stdio: ['pipe', 'pipe', 'inherit'] });
  cleanUpAfterTest(() => child.kill('SIGKILL'));
  await new Promise<void>((resolve, reject) => {
    child.stdout.on('data', (text: Buffer) => String(text).includes('"ready"') && resolve());
    child.once('close', (code) => reject(new Error(`the member ended with ${String(code)}`)));
  });
  return child;
}

function eventsOf({ keys, versions }: Load, random: () => number): { id: string; version: number }[] {
  const all = Array.from({ length: keys * versions }, (_, i) => ({
    id: `k${i % keys}`,
    version: Math.floor(i / keys),
  }));
  const twice = all.filter(() => random() < 1 / 3);
  return (
    [...all, ...twice]
      // Each event is only a few versions early or late: a full shuffle would park nearly all of them.
      .map((event) => ({ event, at: event.version + random() * 4 }))
      .sort((a, b) => a.at - b.at)
      .map(({ event }) => event)
  );
}

function judge(histories: readonly number[][]): Pick<Outcome, 'effects' | 'outOfOrder'> {
  const outOfOrder = histories.flatMap((history) =>
    history.filter((version, index) => version !== (history[index - 1] ?? -1) + 1),
  );
  return { effects: histories.flat().length, outOfOrder: outOfOrder.length };
}

/** A seeded generator (mulberry32). */
function createRandom(seed: number): () => number {
  let state = seed;
  return () => {
    state = (state + 0x6d2b79f5) | 0;
    let mixed = Math.imul(state ^ (state >>> 15), 1 | state);
    mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed;
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 4_294_967_296;
  };
}
