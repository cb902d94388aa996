import { spawn } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { join } from 'node:path';
import type { Endpoints } from '../../../../lib/migrate/endpoints/endpoints.js';
import { cleanUpAfterTest, showWhenTestFails } from '../../../support/cleanup.js';
import { latch, quietFor } from '../../../support/wait.js';
import { between } from '../../nemesis/random.js';
import type { Random } from '../../nemesis/random.js';
import type { MigrationScene } from '../scene.js';

const program = join(import.meta.dirname, '..', '..', '..', '..', 'bin', 'nestjs-stan.js');

/** A busy machine may take as long. */
const mostTries = 60;

/** Has a process take it to be another time, as on a machine whose clock is wrong. */
const clockWrongBy = (ms: number): string =>
  `--import=data:text/javascript,${encodeURIComponent(`const { now } = Date;
    globalThis.Date = class extends Date { constructor(...all) { super(...(all.length > 0 ? all : [Date.now()])); } };
    Date.now = () => now() + ${ms};`)}`;

/** What the commands of a move do, killed at random moments and run again until each has come to its end. */
export class KilledCommands {
  private readonly output: string[] = [];
  private copier: ChildProcess | undefined;
  private isOver = false;
  private readonly crash = latch<string>();

  constructor(
    private readonly scene: MigrationScene,
    private readonly random: Random,
    /** What the clock of the copier's machine is ahead. */
    private readonly copierAheadMs: number,
  ) {
    showWhenTestFails(() => this.output.slice(-400).join(''));
    cleanUpAfterTest(() => {
      this.isOver = true;
      this.copier?.kill('SIGKILL');
    });
  }

  /** Runs `migrate copy` for good, and kills it again and again: some time after it has said that it is at work. */
  keepCopying(): void {
    if (this.isOver) return;
    const { stan, nats } = this.scene;
    this.note('the copier starts');
    const copier = spawn(process.execPath, [program, 'migrate', 'copy'], {
      stdio: ['ignore', 'pipe', 'pipe'],
      env: {
        ...process.env,
        NATS_URL: stan.url,
        NATS_CLUSTER_ID: stan.clusterId,
        NATS_MONITORING_URL: stan.monitoringUrl,
        NATS_TO_URL: nats.url,
        NODE_OPTIONS: clockWrongBy(this.copierAheadMs),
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
      // It ends by itself if a server stays away for long, and says so.
      if ((code ?? 0) !== 0 && !/^(error|next): /m.test(said)) this.crash.open(said);
      else this.keepCopying();
    });
  }

  /** `work` is killed once or not at all; then it may be refused for as long as a server is away, or a copy behind. */
  async run(name: string, work: (sides: Endpoints) => Promise<unknown>): Promise<void> {
    this.note(name);
    if (this.random() < 0.5) {
      const afterMs = between(this.random, 10, 3_000);
      const outcome = await this.scene.runKilled(work, afterMs).catch((error: unknown) => String(error));
      this.note(`${name}, to be killed after ${afterMs} ms: ${outcome}`);
    }
    for (let tries = 1; ; tries += 1) {
      try {
        this.note(`${name}: ${JSON.stringify(await Promise.race([this.scene.run(work), this.crashed()]))}`);
        return;
      } catch (error) {
        this.note(`${name}: ${String(error)}`);
        if (tries === mostTries || this.crash.isOpen()) throw error;
        await quietFor(500);
      }
    }
  }

  /** Rejects if the copier has crashed: no step would come to its end then. */
  private async crashed(): Promise<never> {
    throw new Error(`"migrate copy" has crashed; is it built? ${await this.crash.promise}`);
  }

  /** For the log of a test that fails. */
  note(text: string): void {
    this.output.push(`${(performance.now() / 1_000).toFixed(1)} ${text}\n`);
  }
}
