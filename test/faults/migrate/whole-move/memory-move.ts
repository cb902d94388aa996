import { jetstream } from 'nestjs-stan/jetstream';
import { expect } from 'vitest';
import { runDeadLetters } from '../../../../lib/cli/dead-letters/run-dead-letters.js';
import { runMigrate } from '../../../../lib/cli/migrate/run-migrate.js';
import { cleanUpAfterTest, showWhenTestFails } from '../../../support/cleanup.js';
import { startRealServer } from '../../../support/real-server.js';
import type { RealServer, RealServerOptions } from '../../../support/real-server.js';
import { testIo } from '../../../support/test-io.js';
import type { TestIo } from '../../../support/test-io.js';
import { withDeadline } from '../../../support/wait.js';
import type { Side } from './servers.js';

interface Ended {
  readonly code: number;
  readonly output: string;
}

/** Runs the commands of a migration from a STAN server with a memory store, and logs them if the test fails. */
export class MemoryMove {
  readonly log: string[] = [];
  private copier: { readonly io: TestIo; readonly ended: Promise<Ended> } | undefined;

  constructor(
    readonly stan: RealServer,
    readonly nats: RealServer,
  ) {
    showWhenTestFails(() => this.log.join('\n'));
    cleanUpAfterTest(() => this.stopCopier());
  }

  static async start(options: RealServerOptions = {}): Promise<MemoryMove> {
    const stan = await startRealServer({ store: 'memory', ...options });
    return new MemoryMove(stan, await startRealServer({ kind: 'jetstream' }));
  }

  connectionTo(side: Side) {
    const { url: servers, clusterId } = side === 'stan' ? this.stan : this.nats;
    const reconnect = { initialDelayMs: 50, maxDelayMs: 500 };
    return { servers, clusterId, reconnect, ...(side === 'jetstream' && { driver: jetstream() }) };
  }

  startCopier(): void {
    const io = testIo();
    this.copier ??= { io, ended: this.run(['copy'], io) };
  }

  async stopCopier(): Promise<void> {
    this.copier?.io.stop();
    await this.copier?.ended;
    this.copier = undefined;
  }

  migrate(...args: string[]): Promise<Ended> {
    const io = testIo();
    return withDeadline(this.run(args, io), { what: `migrate ${args.join(' ')}`, timeoutMs: 60_000 }).finally(io.stop);
  }

  /** Runs a command that must exit with 0, and returns its output. */
  async succeed(...args: string[]): Promise<string> {
    const { code, output } = await this.migrate(...args);
    expect(code, `migrate ${args.join(' ')}: ${output}`).toBe(0);
    return output;
  }

  /** Runs `dead-letters`, on STAN unless the arguments name another server. */
  async deadLetters(...args: string[]): Promise<string> {
    const io = testIo();
    const code = await runDeadLetters([...args.slice(0, 1), ...this.stanFlags, ...args.slice(1)], io);
    expect(code, io.err()).toBe(0);
    return io.out();
  }

  private get stanFlags(): string[] {
    return ['--servers', this.stan.url, '--cluster', this.stan.clusterId, '--monitoring', this.stan.monitoringUrl];
  }

  private async run(args: readonly string[], io: TestIo): Promise<Ended> {
    const code = await runMigrate([...args, ...this.stanFlags, '--to', this.nats.url], io);
    const output = io.out() + io.err();
    this.log.push(`migrate ${args.join(' ')} exits with ${code}:\n${output}`);
    return { code, output };
  }
}
