import { spawn } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { bold } from '../table.js';
import { until } from '../until.js';
import type { RealServers } from './real-servers.js';
import { project, startRealServers } from './real-servers.js';
import { Publisher, Service } from './shop.js';

/**
 * Moves two services and two publishers from NATS Streaming to JetStream with an operator's commands, on both
 * real servers. Returns whether nothing was lost and nothing handled twice.
 */
export async function showMigration(): Promise<boolean> {
  console.log(`\n${bold('migrate: leaving NATS Streaming while publishers keep running')}`);
  const servers = await startRealServers();
  const publishers = ['web', 'import'].map((name) => new Publisher(name, servers));
  const services = [new Service('orders', 2, servers), new Service('mail', 1, servers)];
  const copier = new Copier(servers);
  try {
    await Promise.all(services.map((service) => service.start('stan')));
    await sleep(2_000);
    await move(servers, { publishers, services, copier });
    await Promise.all(publishers.map((publisher) => publisher.stop()));
    const published = publishers.flatMap((publisher) => publisher.published);
    await until('all events to be handled', () =>
      services.every(({ handled }) => handled.size >= published.length),
    ).catch(() => undefined);
    return printOutcome(published, services);
  } finally {
    copier.end();
    await Promise.all([...publishers, ...services].map((part) => part.stop()));
    await servers.close();
  }
}

interface Shop {
  readonly publishers: readonly Publisher[];
  readonly services: readonly Service[];
  readonly copier: Copier;
}

async function move(servers: RealServers, { publishers, services, copier }: Shop): Promise<void> {
  await run(servers, 'plan');
  copier.start();
  await run(servers, 'status', '--wait');
  await copier.killAndStart();
  for (const service of services) {
    say(`${service.name} is scaled to 0`);
    await service.stop();
    await run(servers, 'service', service.name);
    say(`${service.name} starts with driver: jetstream()`);
    await service.start('jetstream');
    await copier.killAndStart();
  }
  await run(servers, 'open');
  await copier.killAndStart();
  for (const publisher of publishers) {
    say(`${publisher.name} is restarted with driver: jetstream()`);
    await publisher.restart('jetstream');
    await sleep(500);
  }
  await run(servers, 'finish');
  await run(servers, 'verify');
}

const say = (text: string): void => console.log(`\n  ${text}`);

const commandOf = (words: readonly string[]): string[] => [join(project, 'bin', 'nestjs-stan.js'), 'migrate', ...words];

const environmentOf = ({ stanUrl, clusterId, monitoringUrl, natsUrl }: RealServers): NodeJS.ProcessEnv => ({
  ...process.env,
  NATS_URL: stanUrl,
  NATS_CLUSTER_ID: clusterId,
  NATS_MONITORING_URL: monitoringUrl,
  NATS_TO_URL: natsUrl,
});

/** @throws Error if the command fails */
async function run(servers: RealServers, ...words: string[]): Promise<void> {
  console.log(`\n  ${bold(`$ nestjs-stan migrate ${words.join(' ')}`)}`);
  const child = spawn(process.execPath, commandOf(words), { env: environmentOf(servers) });
  for (const stream of [child.stdout, child.stderr])
    stream.setEncoding('utf8').on('data', (text: string) => process.stdout.write(text.replace(/^(?=.)/gm, '  ')));
  const code = await new Promise((resolve) => child.once('close', resolve));
  if (code !== 0) throw new Error(`migrate ${words[0] ?? ''} ended with ${String(code)}`);
}

/** Runs `migrate copy` throughout the migration, and kills it repeatedly. */
class Copier {
  private child: ChildProcess | undefined;

  constructor(private readonly servers: RealServers) {}

  start(): void {
    console.log(`\n  ${bold('$ nestjs-stan migrate copy &')}`);
    this.child = spawn(process.execPath, commandOf(['copy']), { env: environmentOf(this.servers), stdio: 'ignore' });
  }

  async killAndStart(): Promise<void> {
    say('the copier is killed (kill -9) and started again');
    this.end();
    await sleep(200);
    this.start();
  }

  end(): void {
    this.child?.kill('SIGKILL');
  }
}

function printOutcome(published: readonly string[], services: readonly Service[]): boolean {
  const columns = ['service', 'published', 'handled', 'lost', 'twice', 'longest pause'];
  const rows = services.map(({ name, handled, longestPauseMs }) => {
    const lost = published.filter((id) => !handled.has(id)).length;
    const twice = [...handled.values()].filter((times) => times > 1).length;
    return {
      cells: [name, published.length, handled.size, lost, twice, `${(longestPauseMs / 1_000).toFixed(1)} s`],
      isClean: lost + twice === 0,
    };
  });
  console.log();
  for (const cells of [columns, ...rows.map((row) => row.cells)])
    console.log(`  ${cells.map((cell) => String(cell).padStart(13)).join(' ')}`);
  console.log();
  return rows.every(({ isClean }) => isClean);
}
