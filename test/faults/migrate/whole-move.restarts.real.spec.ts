// @module-tag long
import type { INestMicroservice } from '@nestjs/common';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ClientStan, NonRetriableException, RetryLaterException, ServerStan } from 'nestjs-stan';
import { expect, it } from 'vitest';
import { readSubscriptions } from '../../../lib/migrate/positions/list-services.js';
import { StanMonitoring } from '../../../lib/stan-monitoring/index.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { listenerFor } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { getSeeds } from '../../support/scope.js';
import { eventually } from '../../support/wait.js';
import { between, pick, seededRandom } from '../nemesis/random.js';
import type { Random } from '../nemesis/random.js';
import { MemoryMove } from './whole-move/memory-move.js';
import type { Side } from './whole-move/servers.js';

const channels = ['orders', 'refunds', 'invoices'];
/** Only its first publisher uses this channel, so no client recreates it after a restart. */
const abandoned = 'audit';
const timeouts = { timeoutMs: 30_000 };

it.each(getSeeds())(
  'a migration loses and repeats no event when a memory store restarts between its steps, with seed %i',
  async (seed) => {
    const random = seededRandom(seed);
    const shop = new Shop(await MemoryMove.start(), random);
    const { move, billing, mail } = shop;
    const steps = [
      () => shop.moveService(billing),
      () => shop.failOnJetStream(),
      () => shop.moveBack(),
      () => shop.dropOnStan(),
      () => shop.moveService(billing),
      () => shop.moveService(mail),
      () => move.succeed('open'),
      () => shop.publishToAll('stan'),
      () => move.succeed('finish'),
    ];
    await shop.begin();
    for (const [index, step] of steps.entries()) {
      // Any nine consecutive seeds restart before every step.
      if (index === (seed - 1) % steps.length || random() < 0.15) await shop.restartStan();
      await step();
    }
    expect(await move.succeed('verify')).toContain('turn STAN off');
    await shop.publish('jetstream', abandoned, 1);
    await shop.publishToAll('jetstream');
    await shop.expectHandledOnce();
    const open = await move.deadLetters(...shop.listCommand);
    expect(open).toContain('poison-on-jetstream');
    expect(open).not.toContain('poison-after-back');
  },
  600_000,
);

/** Two services and their events. Only `billing` fails, and moves back. */
class Shop {
  readonly billing: Service;
  readonly mail: Service;
  /** The arguments that `migrate back` has printed to list the dead letters. */
  listCommand: string[] = [];
  private readonly published: string[] = [];
  private readonly monitoring: StanMonitoring;

  constructor(
    readonly move: MemoryMove,
    private readonly random: Random,
  ) {
    this.billing = new Service('billing', move);
    this.mail = new Service('mail', move);
    this.monitoring = new StanMonitoring({ url: move.stan.monitoringUrl });
  }

  async begin(): Promise<void> {
    await Promise.all([this.billing.start('stan'), this.mail.start('stan')]);
    await this.publish('stan', abandoned, 3);
    await this.publishToAll('stan');
    await this.addDeadLetter('poison-before-copy');
    this.move.startCopier();
    await this.move.succeed('status', '--wait');
  }

  /** Each channel then stays quiet, or gets fewer events than it had, as many or more. The copier may be down meanwhile. */
  async restartStan(): Promise<void> {
    const { move, random, monitoring } = this;
    // What STAN has sent to nobody is lost, with or without a migration.
    await this.expectHandledOnce();
    const isClosed = /^orders .*copying/m.test(await move.succeed('status', '--wait'));
    const before = await Promise.all(channels.map(async (name) => (await monitoring.channelz(name))?.last_seq ?? 0));
    const connected = await this.countConnected();
    const isCopierDown = random() < 0.5;
    if (isCopierDown) await move.stopCopier();
    const counts = before.map((last) => pick(random, [0, 0, Math.floor(last / 2), last, last + 3]));
    move.log.push(`STAN restarts with ${before.join()} events, and gets ${counts.join()}`);
    await move.stan.restart({ state: 'lost' });
    this.billing.hasLostDeferred ||= this.billing.isDeferring;
    for (const [index, channel] of channels.entries()) await this.publish('stan', channel, counts[index] ?? 0);
    if (isCopierDown && (counts.some(Boolean) || (isClosed && before.some(Boolean))))
      for (const command of ['status', 'verify', pick(random, ['open', 'finish'])])
        expect(await move.migrate(command), command).toMatchObject({ code: 1 });
    move.startCopier();
    await eventually(async () => expect(await this.countConnected()).toBe(connected), timeouts);
    await move.succeed('status', '--wait');
  }

  async moveService(service: Service): Promise<void> {
    await service.stop();
    await this.publish('stan', 'invoices', between(this.random, 0, 3));
    await this.move.succeed('service', service.name);
    await this.move.succeed('verify', '--deep');
    await service.start('jetstream');
  }

  /** Unless STAN has just restarted, the deferred event is the first that its consumer delivers. */
  async failOnJetStream(): Promise<void> {
    await this.emit('stan', 'orders', ['deferred']);
    await eventually(() => this.billing.isDeferring, timeouts);
    await this.addDeadLetter('poison-on-jetstream');
  }

  async moveBack(): Promise<void> {
    const { move, billing } = this;
    await billing.stop();
    if (billing.hasLostDeferred) {
      const output = expect.stringMatching(/1 events .* exist only on JetStream/);
      expect(await move.migrate('back', 'billing')).toEqual({ code: 1, output });
    }
    const output = await move.succeed('back', 'billing', ...(billing.hasLostDeferred ? ['--accept-loss'] : []));
    billing.isDeferring = false;
    await billing.start('stan');
    await this.publishToAll('stan');
    await this.expectHandledOnce();
    expect(output).toContain('billing:dead has 2 open dead letters on JetStream');
    this.listCommand = /nestjs-stan dead-letters (list .*)/.exec(output)?.[1]?.split(' ') ?? [];
  }

  /** Its sequence on STAN belongs to another dead letter on JetStream. */
  async dropOnStan(): Promise<void> {
    await this.addDeadLetter('poison-after-back');
    await this.move.deadLetters('drop', '--all', '--subject', 'billing:dead');
  }

  async expectHandledOnce(): Promise<void> {
    for (const { name, handled, isDeferring, hasLostDeferred } of [this.billing, this.mail]) {
      const expected = this.published.filter((id) => id !== 'deferred' || !(isDeferring || hasLostDeferred));
      await eventually(() => expected.every((id) => handled.includes(id)), timeouts).catch(() => undefined);
      const lost = expected.filter((id) => !handled.includes(id));
      const twice = handled.filter((id, index) => handled.indexOf(id) < index);
      expect({ name, lost, twice }).toEqual({ name, lost: [], twice: [] });
    }
  }

  async publishToAll(side: Side): Promise<void> {
    for (const channel of channels) await this.publish(side, channel, between(this.random, 2, 12));
  }

  publish(side: Side, channel: string, count: number): Promise<void> {
    const ids = Array.from({ length: count }, (_, index) => `${channel}-${this.published.length + index}`);
    return this.emit(side, channel, ids);
  }

  private async emit(side: Side, channel: string, ids: readonly string[]): Promise<void> {
    const client = new ClientStan({ ...this.move.connectionTo(side), clientId: fresh('web') });
    await Promise.all(ids.map((id) => client.emitAsync(channel, { id }))).finally(() => client.close());
    if (channel !== abandoned) this.published.push(...ids);
  }

  private async addDeadLetter(id: string): Promise<void> {
    const before = this.billing.deadLetterCount;
    await this.emit('stan', 'refunds', [id]);
    await eventually(() => this.billing.deadLetterCount > before, { ...timeouts, what: `the dead letter ${id}` });
  }

  private async countConnected(): Promise<number> {
    return (await readSubscriptions(this.monitoring)).durables.filter(({ members }) => members.length > 0).length;
  }
}

class Service {
  /** The events that it has acked, including dead letters. */
  readonly handled: string[] = [];
  deadLetterCount = 0;
  isDeferring = false;
  /** Whether STAN has restarted while the deferred event waited on JetStream. */
  hasLostDeferred = false;
  private app: INestMicroservice | undefined;

  constructor(
    readonly name: string,
    private readonly move: MemoryMove,
  ) {
    cleanUpAfterTest(() => this.stop());
  }

  async start(side: Side): Promise<void> {
    const { name, move } = this;
    const handle = ({ id }: { readonly id: string }): void => this.handle(side, id);

    @Module({ controllers: channels.map((channel) => listenerFor(channel, {}, handle)) })
    class ServiceModule {}

    const strategy = new ServerStan({ ...move.connectionTo(side), clientId: `${name}-0`, service: name });
    strategy.on('deadLettered', () => (this.deadLetterCount += 1));
    this.app = await NestFactory.createMicroservice(ServiceModule, { strategy, logger: false });
    await this.app.listen();
  }

  async stop(): Promise<void> {
    await this.app?.close();
    this.app = undefined;
  }

  private handle(side: Side, id: string): void {
    const isFailing = this.name === 'billing';
    if (isFailing && id === 'deferred' && side === 'jetstream') {
      this.isDeferring = true;
      throw new RetryLaterException(600_000);
    }
    this.handled.push(id);
    if (isFailing && id.startsWith('poison')) throw new NonRetriableException(id);
  }
}
