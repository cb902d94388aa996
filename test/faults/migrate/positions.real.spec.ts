import { describe, expect, it } from 'vitest';
import { moveService, moveServiceBack } from '../../../lib/migrate/positions/move-service.js';
import { inParallel } from '../../../lib/core/util/in-parallel.js';
import type { Driver } from '../../../lib/core/driver/driver.js';
import type { Endpoints } from '../../../lib/migrate/endpoints/endpoints.js';
import { fresh } from '../../support/fresh.js';
import { getSeeds } from '../../support/scope.js';
import { between, seededRandom } from '../nemesis/random.js';
import { MigrationFixture, publish } from './fixture.js';
import { TrackedService } from './tracked-service.js';

const seeds = getSeeds(2);
const atATime = 4;

describe.each(['real', 'embedded'] as const)(
  'the position of a service that migrates from a %s STAN server',
  (source) => {
    it(
      `survives migration, rollback and kills, for ${seeds.length} random services`,
      async () => {
        const migration = await MigrationFixture.start(source);
        await migration.startCopying();
        const publisher = await migration.stanDriver(fresh('publisher'));
        await inParallel(seeds, atATime, (seed) => new RandomMove(migration, publisher, seed).run());
      },
      60_000 + seeds.length * 60_000,
    );
  },
);

type Step = (endpoints: Endpoints) => Promise<unknown>;

/** A service that is repeatedly stopped mid-work and resumed on the other broker. */
class RandomMove {
  private readonly random = seededRandom(this.seed);
  private readonly channel = fresh('ticket:created');
  private readonly name = fresh('orders');
  private readonly service = this.makeService();
  private readonly steps: string[] = [];
  private publishedCount = 0;

  constructor(
    private readonly migration: MigrationFixture,
    private readonly publisher: Driver,
    private readonly seed: number,
  ) {}

  async run(): Promise<void> {
    const { random, service } = this;
    const { name } = this;
    const toJetStream = (endpoints: Endpoints) => moveService(endpoints, { name }, () => undefined);
    const toStan = (endpoints: Endpoints) => moveServiceBack(endpoints, { name }, () => undefined);
    await this.publishSome(1);
    await this.step('works on STAN', () => service.runMidway('stan', random));
    for (let rounds = between(random, 0, 2); rounds > 0; rounds -= 1) {
      await this.step('moves', () => this.runUnderKills(toJetStream));
      await this.publishSome();
      await this.migration.waitUntilCaughtUp(this.channel);
      await this.step('works on JetStream', () => service.runMidway('jetstream', random));
      if (random() < 0.4) await this.step('is started with STAN by mistake', () => this.startByMistake(toJetStream));
      await this.publishSome();
      if (random() < 0.2) await this.step('stays after all', () => this.goBackHalfway(toStan, toJetStream));
      await this.step('goes back', () => this.runUnderKills(toStan));
      await this.step('works on STAN', () => service.runMidway('stan', random));
    }
    await this.publishSome();
    const staysThere = random() < 0.3;
    if (!staysThere) await this.step('moves', () => this.runUnderKills(toJetStream));
    const side = staysThere ? 'stan' : 'jetstream';
    await this.step('handles the rest', () => service.runToEnd(side, 1, this.publishedCount));
  }

  private async goBackHalfway(toStan: Step, toJetStream: Step): Promise<void> {
    await this.migration.waitUntilCaughtUp(this.channel);
    this.steps.push(`back ${await this.migration.runKilled(toStan, between(this.random, 0, 250))}`);
    await this.runUnderKills(toJetStream);
    await this.service.runMidway('jetstream', this.random);
  }

  /** STAN redelivers what was handled on JetStream. After that nothing is repeated, on either broker. */
  private async startByMistake(toJetStream: Step): Promise<void> {
    const { random, service } = this;
    await this.publishSome();
    await service.runMidway('stan', random);
    service.repeated.length = 0;
    if (random() < 0.3) return;
    this.steps.push('moves again');
    await this.runUnderKills(toJetStream);
    await service.runMidway('jetstream', random);
  }

  private makeService(): TrackedService {
    const { random, migration, channel, name: durableName } = this;
    if (random() < 0.4)
      return new TrackedService(migration, { channel, durableName, queueGroup: undefined, clientId: fresh('billing') });
    const members = between(random, 1, 3);
    return new TrackedService(migration, { channel, durableName, queueGroup: durableName, members });
  }

  private async publishSome(atLeast = 0): Promise<void> {
    const count = between(this.random, atLeast, 200);
    await publish(this.publisher, this.channel, count);
    this.publishedCount += count;
  }

  private async runUnderKills(work: (endpoints: Endpoints) => Promise<unknown>): Promise<void> {
    await this.migration.waitUntilCaughtUp(this.channel);
    for (let kills = between(this.random, 0, 2); kills > 0; kills -= 1) {
      const afterMs = between(this.random, 0, 250);
      this.steps.push(`${await this.migration.runKilled(work, afterMs)} after ${afterMs} ms`);
    }
    await this.migration.run(work);
  }

  private async step(what: string, work: () => Promise<unknown>): Promise<void> {
    const { steps, service } = this;
    steps.push(what);
    const course = `seed ${this.seed}: ${steps.join(', ')}`;
    await work().catch((cause: unknown) => {
      throw new Error(course, { cause });
    });
    expect({ repeated: service.repeated, outOfOrder: service.outOfOrder }, course).toEqual({
      repeated: [],
      outOfOrder: [],
    });
  }
}
