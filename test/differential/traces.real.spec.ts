import { describe, expect, it } from 'vitest';
import { findRealServer } from '../support/real-server.js';
import { getSeeds } from '../support/scope.js';
import { compareOnce, inParallel, shrink } from './compare.js';
import type { Difference } from './compare.js';
import { generateTrace } from './generate.js';
import { startEmbedded, startReal } from './servers.js';
import type { DifferentialServer } from './servers.js';
import { profiles } from './trace.js';
import type { Profile, Trace } from './trace.js';

/**
 * Random traces must produce the same history on the embedded broker and on a real server.
 *
 * `TEST_SEEDS` selects the traces of each profile, and `-t 'profile plain'` one profile. A failure prints both.
 */
const inCi = process.env['CI'] === 'true';
const traceCounts: Readonly<Record<Profile, number>> = { plain: 24, limits: 21, heartbeats: 10, restart: 4 };
/**
 * With more concurrency, the timers of the in-process broker fire late. A restart affects the whole server, so each
 * trace with restarts gets its own pair of servers.
 */
const parallel: Readonly<Record<Profile, number>> = { plain: 12, limits: 25, heartbeats: 15, restart: 4 };
/** The percentage of traces that may show a difference that a rerun does not reproduce. */
const hiccupsPercent = 5;

type Start = (profile: Profile) => Promise<DifferentialServer>;

if (findRealServer() === undefined && inCi) throw new Error('the real nats-streaming-server is missing in CI');

describe.skipIf(findRealServer() === undefined)('random traces (skipped without a real server)', () => {
  // Not concurrent, since a server is closed at the end of whichever test has started last.
  describe('two real servers produce the same history, so the comparison is deterministic', () => {
    it.each(profiles)('profile %s', { timeout: 300_000 }, async (profile) => {
      const seeds = getSeeds(traceCounts[profile]);
      await expectSameHistories(profile, seeds.slice(0, Math.ceil(seeds.length / 10)), startReal);
    });
  });

  describe('the embedded broker produces the same history as the real server', () => {
    it.each(profiles)('profile %s', { timeout: 900_000 }, async (profile) => {
      await expectSameHistories(profile, getSeeds(traceCounts[profile]), startEmbedded);
    });
  });
});

async function expectSameHistories(profile: Profile, seeds: number[], startOther: Start): Promise<void> {
  const compare = await comparison(profile, startOther);
  try {
    const traces = seeds.map((seed) => generateTrace(seed, profile));
    const found = await inParallel(traces, parallel[profile], compare.play);
    const suspects = found.filter((difference) => difference !== undefined);
    const confirmed = (await inParallel(suspects, 4, ({ trace }) => compare.play(trace))).filter(
      (item) => item !== undefined,
    );
    const smallest = confirmed[0] && (await shrink(confirmed[0], compare.play));
    expect(smallest?.report ?? '', describeAll(confirmed)).toBe('');
    expect(suspects.length, `hiccups: ${describeAll(suspects)}`).toBeLessThanOrEqual(
      Math.ceil((seeds.length * hiccupsPercent) / 100),
    );
  } finally {
    await compare.end();
  }
}

function describeAll(differences: readonly Difference[]): string {
  const profile = differences[0]?.trace.profile ?? '';
  const lines = differences.map(({ summary }) => `  ${summary}`);
  return `${differences.length} traces part; replay one with TEST_SEEDS=<seed> and -t 'profile ${profile}'\n${lines.join('\n')}\n`;
}

interface Comparison {
  readonly play: (trace: Trace) => Promise<Difference | undefined>;
  readonly end: () => Promise<void>;
}

async function comparison(profile: Profile, startOther: Start): Promise<Comparison> {
  if (profile === 'restart')
    return { play: (trace) => compareOnOwnServers(trace, startOther), end: () => Promise.resolve() };
  const real = await startReal(profile);
  const other = await startOther(profile);
  return {
    play: (trace) => compareOnce(trace, real, other),
    end: async () => {
      await other.close();
      await real.close();
    },
  };
}

async function compareOnOwnServers(trace: Trace, startOther: Start): Promise<Difference | undefined> {
  const real = await startReal(trace.profile);
  const other = await startOther(trace.profile);
  try {
    return await compareOnce(trace, real, other);
  } finally {
    await other.close();
    await real.close();
  }
}
