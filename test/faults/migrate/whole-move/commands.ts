import { spawn } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { join } from 'node:path';
import type { Endpoints } from '../../../../lib/migrate/endpoints/endpoints.js';
import { cleanUpAfterTest, showWhenTestFails } from '../../../support/cleanup.js';
import { latch, quietFor } from '../../../support/wait.js';
import { between } from '../../nemesis/random.js';
import type { Random } from '../../nemesis/random.js';
import type { MigrationFixture } from '../fixture.js';

const program = join(import.meta.dirname, '..', '..', '..', '..', 'bin', 'nestjs-stan.js');

/** A busy machine may need this many. */
const maxAttempts = 60;

/** Skews the clock of a process. */
const skewClock = (ms: number): string =>
  `--import=data:text/javascript,${encodeURIComponent(`const { now } = Date;
    globalThis.Date = class extends Date { constructor(...all) { super(...(all.length > 0 ? all : [Date.now()])); } };
    Date.now = () => now() + ${ms};`)}`;

/** Runs the migration commands, kills them at random moments, and reruns each until it completes. */
export class KilledCommands {
  private readonly output: string[] = [];
  private copier: ChildProcess | undefined;
  private isOver = false;
  private readonly crash = latch<string>();

  constructor(
    private readonly migration: MigrationFixture,
    private readonly random: Random,
    /** The clock skew of the copier's machine. */
    private readonly copierAheadMs: number,
  ) {
    showWhenTestFails(() => this.output.slice(-400).join(''));
    cleanUpAfterTest(() => {
      this.isOver = true;
      this.copier?.kill('SIGKILL');
    });
  }

  /** Keeps `migrate copy` running, and repeatedly kills it shortly after it has started work. */
  keepCopying(): void {
    if (this.isOver) return;
    const { stan, nats } = this.migration;
    this.note('the copier starts');
    const copier = spawn(process.execPath, [program, 'migrate', 'copy'], {
      stdio: ['ignore', 'pipe', 'pipe'],
      env: {
        ...process.env,
        NATS_URL: stan.url,
        NATS_CLUSTER_ID: stan.clusterId,
        NATS_MONITORING_URL: stan.monitoringUrl,
        NATS_TO_URL: nats.url,
        NODE_OPTIONS: skewClock(this.copierAheadMs),
      },
    });
    this.copier = copier;
    let said = '';
    for (const stream of [copier.stdout, copier.stderr])
      stream.setEncoding('utf8').on('data', (text: string) => {
        said += text;
        this.note(`copier: ${text.trim()}`);
      });
    copier.stderr.once('data', () => setTimeout(() => copier.kill('SIGKILL'), between(this.random, 10, 30_000)));
    copier.once('close', (code) => {
      // The copier exits with an error message after a long server outage.
      if ((code ?? 0) !== 0 && !/^(error|next): /m.test(said)) this.crash.open(said);
      else this.keepCopying();
    });
  }

  /** `work` is killed at most once, and then retried while a server is down or a copy lags. */
  async run<Result>(name: string, work: (endpoints: Endpoints) => Promise<Result>): Promise<Result> {
    this.note(name);
    if (this.random() < 0.5) {
      const afterMs = between(this.random, 10, 3_000);
      const outcome = await this.migration.runKilled(work, afterMs).catch((error: unknown) => String(error));
      this.note(`${name}, to be killed after ${afterMs} ms: ${outcome}`);
    }
    for (let tries = 1; ; tries += 1) {
      try {
        const result = await Promise.race([this.migration.run(work), this.crashed()]);
        this.note(`${name}: ${JSON.stringify(result)}`);
        return result;
      } catch (error) {
        this.note(`${name}: ${String(error)}`);
        if (tries === maxAttempts || this.crash.isOpen()) throw error;
        await quietFor(500);
      }
    }
  }

  /** Rejects if the copier has crashed, since no step could complete then. */
  private async crashed(): Promise<never> {
    throw new Error(`"migrate copy" has crashed; is it built? ${await this.crash.promise}`);
  }

  /** Logged if the test fails. */
  note(text: string): void {
    this.output.push(`${(performance.now() / 1_000).toFixed(1)} ${text}\n`);
  }
}
