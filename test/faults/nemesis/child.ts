import type { ChildProcess } from 'node:child_process';
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { eventually } from '../../support/wait.js';
import type { openHistory } from './history.js';
import type { ChildSettings } from './child-settings.js';

/** A process under test, across its restarts. */
export class Child {
  incarnation = 0;
  /** Its last lines of output, shown on failure. */
  readonly output: string[] = [];
  private child: ChildProcess | undefined;
  private exit: Promise<void> = Promise.resolve();
  private said = new Set<string>();

  constructor(
    private readonly settings: Omit<ChildSettings, 'incarnation'>,
    private readonly record: ReturnType<typeof openHistory>,
  ) {}

  get name(): ChildSettings['process'] {
    return this.settings.process;
  }

  /** Starts the process without waiting for `ready`. */
  start(): void {
    this.incarnation += 1;
    const { incarnation } = this;
    const program = join(import.meta.dirname, this.name === 'publisher' ? 'publisher.js' : 'consumer.js');
    const settings: ChildSettings = { ...this.settings, incarnation, seed: this.settings.seed + incarnation };
    const child = spawn(process.execPath, [program, JSON.stringify(settings)]);
    this.child = child;
    this.said = new Set();
    for (const stream of [child.stdout, child.stderr])
      stream.setEncoding('utf8').on('data', (text: string) => this.onOutput(text));
    // A killed child's pipe may break while a command is being written.
    child.stdin.on('error', () => undefined);
    this.exit = new Promise((resolve) => {
      child.once('close', (code, signal) => {
        this.record({ type: 'exit', process: this.name, incarnation, how: signal ?? `code ${String(code)}` });
        resolve();
      });
    });
  }

  signal(signal: NodeJS.Signals): void {
    this.child?.kill(signal);
  }

  /** Sends a command, and discards any earlier reply of the kind that is awaited next. */
  command(text: string): void {
    this.said.clear();
    this.child?.stdin?.write(`${text}\n`);
  }

  /** Waits until the process has printed `what`. */
  async waitForOutput(what: string, timeoutMs: number): Promise<void> {
    await eventually(() => this.said.has(what), { what: `${this.name} to print ${what}`, timeoutMs });
  }

  async exited(): Promise<void> {
    await this.exit;
  }

  private onOutput(text: string): void {
    for (const line of text.split('\n').filter(Boolean)) {
      if (line.startsWith('@')) this.said.add(line.slice(1));
      else this.output.push(line);
    }
    this.output.splice(0, Math.max(0, this.output.length - 30));
  }
}
