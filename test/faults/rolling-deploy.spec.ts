// @module-tag gate-on-jetstream
// @module-tag starts-first
import { execFile, fork } from 'node:child_process';
import { once } from 'node:events';
import { copyFile } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, it } from 'vitest';
import { cleanUpAfterTest, showWhenTestFails } from '../support/cleanup.js';
import type { Contract } from '../support/contract.js';
import { contract } from '../support/contract.js';
import { buildLastRelease, isShallowClone } from '../support/last-release.js';
import { query } from '../support/postgres/replicated-postgres.js';
import { startPostgres } from '../support/postgres/use-postgres.js';
import { rounds } from '../support/scope.js';
import { eventually, quietFor, withDeadline } from '../support/wait.js';

type Release = 'old' | 'new';

const root = join(import.meta.dirname, '..', '..');
const memberProgram = join(root, 'test/support/processes/deployed-member.mjs');
const patient = { timeoutMs: 120_000, intervalMs: 200 };
const paymentsPerStep = 40 * rounds;

contract(
  'a rolling deploy from the last release and back',
  (t) => {
    const title = 'applies every effect once, and the commands of both releases read both services';
    if (isShallowClone()) {
      it.skip(`${title} (skipped: a shallow clone lacks the last release)`);
      return;
    }

    it(title, { timeout: 900_000 }, async ({ annotate }) => {
      const shop = await Shop.open(t);
      await shop.add('old');
      await shop.add('old');
      const load = shop.runLoad();
      // After an earlier failure, nothing awaits it.
      load.catch(() => undefined);

      await shop.deploy('old', 'new');
      await shop.deploy('new', 'old');
      await shop.expectBothCommandsToAgree();

      shop.isLoaded = false;
      await load;
      const effects = await shop.settle();
      const counts = {};
      for (const { kind, release } of effects) (counts[kind] ??= { old: 0, new: 0 })[release] += 1;
      await annotate(JSON.stringify(counts));

      const applied = effects.map(({ kind, id }) => `${kind} ${id}`);
      expect(applied.filter((effect, index) => applied.indexOf(effect) !== index)).toEqual([]);
      expect(applied.filter((effect) => !effect.startsWith('cron')).sort()).toEqual([...shop.expected].sort());
      for (const [kind, count] of Object.entries(counts))
        expect([kind, count]).toEqual([kind, { old: expect.toSatisfy(Boolean), new: expect.toSatisfy(Boolean) }]);
      for (const [key, count] of shop.versions) {
        const ids = effects.filter(({ kind, id }) => kind === 'ticket' && id.startsWith(`${key}/`)).map(({ id }) => id);
        expect(ids).toEqual(Array.from({ length: count }, (_, version) => `${key}/${version}`));
      }
    });
  },
  { clock: 'real', withoutEmbedded: true },
);

/** The instances of one service, its database, and the effects that its events must have. */
class Shop {
  readonly expected = new Set<string>();
  /** The number of published versions, by ticket. */
  readonly versions = new Map<string, number>();
  isLoaded = true;
  private readonly members: Member[] = [];
  private published = 0;
  private refunds: string[] = [];

  private constructor(
    private readonly t: Contract,
    private readonly databaseUrl: string,
    private readonly checkouts: Record<Release, string>,
  ) {}

  static async open(t: Contract): Promise<Shop> {
    const [postgres, old] = await Promise.all([startPostgres(), buildLastRelease()]);
    cleanUpAfterTest(postgres.stop);
    await query(
      postgres.url,
      `CREATE TABLE effects (position serial, kind text, id text, release text);
       CREATE TABLE approvals (id text)`,
    );
    // A program imports the package whose folder it is in. The brokers run in parallel, so each has its own copy.
    await copyFile(memberProgram, join(old, `member-${t.name}.mjs`));
    return new Shop(t, postgres.url, { old, new: root });
  }

  async add(release: Release): Promise<void> {
    const { url, clusterId } = this.t.broker;
    const program = release === 'new' ? memberProgram : join(this.checkouts.old, `member-${this.t.name}.mjs`);
    const settings = { url, clusterId, broker: this.t.name, databaseUrl: this.databaseUrl, release };
    this.members.push(await startMember(program, settings));
  }

  /** Replaces both instances. A pause and dead letters of `from` must outlast that, and are ended by `to`. */
  async deploy(from: Release, to: Release): Promise<void> {
    await this.makeProgress();
    await this.command(from, 'pause', 'mail', '--service', 'orders');
    await this.failRefunds();
    await this.expectBothCommandsToAgree(['mail']);
    const lastMail = this.published;

    for (let replaced = 0; replaced < 2; replaced += 1) {
      await this.add(to);
      await this.makeProgress();
      await this.members.shift()!.stop();
      await this.makeProgress();
    }

    const mails = await query(this.databaseUrl, `SELECT id FROM effects WHERE kind = 'mail'`);
    expect(mails.filter(({ id }) => Number(id) > lastMail)).toEqual([]);
    await this.expectBothCommandsToAgree(['mail']);
    await this.command(to, 'resume', 'mail', '--service', 'orders');
    await this.replayRefunds(to);
    await this.untilApplied([`mail ${lastMail + 1}`]);
  }

  /** The instances take turns to publish. Every fifth payment is sent twice, and versions come in swapped pairs. */
  async runLoad(): Promise<void> {
    while (this.isLoaded) {
      const number = (this.published += 1);
      const [id, key] = [String(number), `t${number % 5}`];
      const next = this.versions.get(key) ?? 0;
      this.versions.set(key, next + 2);
      const tickets = [next + 1, next].map((version) => ({ id: `${key}/${version}`, key, version }));
      const events: [subject: string, data: { id: string }, options: object][] = [
        ...(number % 5 === 0 ? ['payment', 'payment'] : ['payment']).map((subject) => [subject, { id }, { id }]),
        ['mail', { id }, { id }],
        ...tickets.map((ticket) => ['ticket', ticket, {}]),
        ...(this.t.name === 'jetstream' ? [['expiry', { id }, { id, delayMs: 3_000 }]] : []),
      ];
      for (const [subject, data] of events) this.expected.add(`${subject} ${data.id}`);
      this.expected.add(`receipt ${id}`).add(`reminder ${id}`);
      await this.members[number % this.members.length]!.publish(events);
      await quietFor(100 / rounds);
    }
  }

  async expectBothCommandsToAgree(paused: string[] = []): Promise<void> {
    for (const release of ['old', 'new'] as const) {
      const read = async (...argv: string[]) => JSON.parse(await this.command(release, ...argv, '--json'));
      const [pauses, deadLetters, schedules, findings] = await Promise.all([
        read('paused'),
        read('dead-letters', 'list', '--service', 'orders'),
        read('schedules', 'list'),
        // This exits with 1 for an error, and with 2 if it cannot read a source.
        read('doctor', '--fail-on', 'error', '--database', this.databaseUrl),
      ]);
      expect(pauses, release).toMatchObject(paused.map((subject) => ({ service: 'orders', subject })));
      expect(deadLetters, release).toMatchObject(this.refunds.map(() => ({ state: 'open' })));
      expect(schedules, release).toMatchObject([{ service: 'orders', subject: 'cron' }]);
      const rules = findings.map(({ rule }) => rule);
      expect(rules.includes('dead-letters'), release).toBe(this.refunds.length > 0);
      for (const rule of ['health-unchecked', 'unhealthy', 'one-name-for-two'])
        expect(rules, release).not.toContain(rule);
    }
  }

  async replayRefunds(release: Release): Promise<void> {
    for (const id of this.refunds) await query(this.databaseUrl, `INSERT INTO approvals VALUES ('${id}')`);
    await this.command(release, 'dead-letters', 'replay', '--all', '--handler', '--service', 'orders');
    await this.untilApplied(this.refunds.splice(0).map((id) => `refund ${id}`));
  }

  /** Resolves with all effects in their order, once none is missing and the instances have stopped. */
  async settle(): Promise<{ kind: string; id: string; release: Release }[]> {
    await this.untilApplied([...this.expected]);
    await eventually(
      async () => (await query(this.databaseUrl, 'SELECT FROM nestjs_stan.outbox')).length === 0,
      patient,
    );
    // An event that was not acked would come again within the ack wait.
    await quietFor(6_000);
    await Promise.all(this.members.map((member) => member.stop()));
    return query(this.databaseUrl, 'SELECT kind, id, release FROM effects ORDER BY position');
  }

  private async failRefunds(): Promise<void> {
    this.refunds = [1, 2, 3, 4].map((number) => `${this.published}-${number}`);
    for (const id of this.refunds) this.expected.add(`refund ${id}`);
    await this.members[0]!.publish(this.refunds.map((id) => ['refund', { id }, { id }]));
    const list = () => this.command('new', 'dead-letters', 'list', '--service', 'orders', '--json');
    await eventually(async () => expect(JSON.parse(await list())).toHaveLength(this.refunds.length), patient);
  }

  private makeProgress(): Promise<unknown> {
    return this.untilApplied([`receipt ${this.published + paymentsPerStep}`]);
  }

  private untilApplied(effects: string[]): Promise<unknown> {
    return eventually(async () => {
      const rows = await query(this.databaseUrl, 'SELECT kind, id FROM effects');
      const applied = new Set(rows.map(({ kind, id }) => `${kind} ${id}`));
      expect(effects.filter((effect) => !applied.has(effect))).toEqual([]);
    }, patient);
  }

  private async command(release: Release, ...argv: string[]): Promise<string> {
    const { url: NATS_URL, clusterId: NATS_CLUSTER_ID, monitoringUrl: NATS_MONITORING_URL, cliEnv } = this.t.broker;
    const env = { ...process.env, NATS_URL, NATS_CLUSTER_ID, NATS_MONITORING_URL, ...cliEnv };
    const program = join(this.checkouts[release], 'bin', 'nestjs-stan.js');
    try {
      return (await promisify(execFile)(process.execPath, [program, ...argv], { env, timeout: 120_000 })).stdout;
    } catch (cause) {
      throw new Error(`${release}: ${cause.message}${cause.stdout}`, { cause });
    }
  }
}

interface Member {
  publish(events: unknown[]): Promise<unknown>;
  /** Sends SIGTERM once its publishes are stored, and waits for the exit. */
  stop(): Promise<void>;
}

async function startMember(program: string, settings: { release: Release }): Promise<Member> {
  const child = fork(program, [JSON.stringify(settings)], { execArgv: [], silent: true });
  let output = '';
  for (const stream of [child.stdout!, child.stderr!]) stream.on('data', (text) => (output += text));
  cleanUpAfterTest(() => child.kill('SIGKILL'));
  showWhenTestFails(() => `--- an instance of the ${settings.release} release\n${output.slice(-4_000)}`);
  const wait = (event: string, what: string) =>
    withDeadline(once(child, event), { what, timeoutMs: patient.timeoutMs });

  let lastReply: Promise<unknown> = wait('message', 'the instance to start');
  await lastReply;
  return {
    publish: (events) =>
      (lastReply = lastReply.then(() => {
        child.send(events);
        return wait('message', 'the instance to publish');
      })),
    stop: async () => {
      await lastReply;
      child.kill('SIGTERM');
      await wait('exit', 'the instance to exit');
    },
  };
}
