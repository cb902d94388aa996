import { spawn } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { resolve } from 'node:path';
import { eventually } from '../../support/wait.js';
import { outputMatches } from './match-output.js';
import type { Step } from './read-page.js';

export interface TerminalSettings {
  readonly folder: string;
  environmentOf(command: string): NodeJS.ProcessEnv;
  /** Replaces the tutorial's ports with the ones in use. */
  localise(text: string): string;
}

/** Output of npm and the shell, which the tutorial omits. */
const notShown = /^\s*$|^> |^npm |^Building/;

/** A terminal in which the page's commands are typed, one program at a time. */
export class Terminal {
  private folder: string;
  private child: ChildProcess | undefined;
  private ended: Promise<void> = Promise.resolve();
  private rest = '';
  /** Lines that no step has accounted for yet. */
  private lines: string[] = [];

  constructor(
    readonly name: string,
    private readonly settings: TerminalSettings,
  ) {
    this.folder = settings.folder;
  }

  /** Runs the step and waits for exactly its expected output. */
  async take(step: Step): Promise<void> {
    const shows = step.shows.map((line) => this.settings.localise(line));
    if (step.type === 'command') return this.run(step.text, shows, step.line);
    if (step.type === 'input') this.child?.stdin?.write(`${step.text}\n`);
    if (step.type === 'interrupt') await this.interrupt();
    return this.see(shows, step.line);
  }

  /** Removes the matching lines from the unread output. */
  takeLines(isWanted: (line: string) => boolean): string[] {
    const taken = this.lines.filter(isWanted);
    this.lines = this.lines.filter((line) => !isWanted(line));
    return taken;
  }

  /** The unread output, for error messages. */
  describe(): string {
    return `--- terminal ${this.name}\n${this.lines.join('\n')}`;
  }

  /** Kills the running program. */
  async close(): Promise<void> {
    this.signal('SIGKILL');
    await this.ended;
  }

  private async run(text: string, shows: readonly string[], line: number): Promise<void> {
    if (text.startsWith('cd ')) {
      this.folder = resolve(this.folder, text.slice(3));
      return;
    }
    const command = this.settings.localise(text);
    // The effect of another program takes a moment, so read-only commands are retried.
    const isReadOnly = command.startsWith('curl ') && !command.includes(' -X ');
    const deadline = performance.now() + 15_000;
    for (;;) {
      await this.idle(line);
      this.start(command);
      try {
        await this.see(shows, line);
        return;
      } catch (error) {
        if (!isReadOnly || performance.now() > deadline) throw error;
        this.lines = [];
      }
    }
  }

  /** Waits for exactly these lines. Fails early if the program has exited without printing them. */
  private async see(shows: readonly string[], line: number): Promise<void> {
    const seen = () => outputMatches(readyFirst(shows), readyFirst(this.lines));
    const outcome = await eventually(() => seen() || (this.child === undefined && 'ended'), {
      what: `the output of line ${line} in terminal ${this.name}`,
      timeoutMs: 180_000,
    }).catch(() => 'missing');
    if (outcome !== true && !seen()) {
      throw new Error(
        `line ${line} of the page, terminal ${this.name}\n--- it shows\n${shows.join('\n')}\n--- seen\n${this.lines.join('\n')}\n---`,
      );
    }
    this.lines = [];
  }

  private start(command: string): void {
    const child = spawn('bash', ['-c', command], {
      cwd: this.folder,
      env: this.settings.environmentOf(command),
      // A separate process group, as in a shell, so that Ctrl-C reaches all children of the command.
      detached: true,
      stdio: ['pipe', 'pipe', 'pipe'],
    });
    this.child = child;
    for (const stream of [child.stdout, child.stderr])
      stream.setEncoding('utf8').on('data', (text: string) => this.print(text));
    child.stdin.on('error', () => undefined);
    this.ended = new Promise((done) => {
      child.once('close', () => {
        this.print(this.rest === '' ? '' : '\n');
        this.child = undefined;
        done();
      });
    });
  }

  private print(text: string): void {
    const lines = (this.rest + text).split('\n');
    this.rest = lines.pop() ?? '';
    this.lines.push(...lines.filter((line) => !notShown.test(line)));
  }

  private async interrupt(): Promise<void> {
    this.signal('SIGINT');
    await eventually(() => this.child === undefined, {
      what: `Ctrl-C to stop the program in ${this.name}`,
      timeoutMs: 30_000,
    });
  }

  /** Waits until the previous command has exited. */
  private async idle(line: number): Promise<void> {
    await eventually(() => this.child === undefined, {
      what: `terminal ${this.name} to be free for line ${line}; is a ^C missing before it?`,
      timeoutMs: 30_000,
    });
  }

  private signal(signal: NodeJS.Signals): void {
    if (this.child?.pid === undefined) return;
    try {
      process.kill(-this.child.pid, signal);
    } catch {
      // It has already exited.
    }
  }
}

/** A listener's first event may overtake its ready message. */
function readyFirst(lines: readonly string[]): string[] {
  const isReady = (line: string) => / listens( |$)/.test(line);
  return [...lines.filter(isReady), ...lines.filter((line) => !isReady(line))];
}
