import type { Command } from 'commander';
import { formatShellCommand } from '../../core/errors/shell-command.js';
import type { NextCommand } from '../../migrate/endpoints/migration.error.js';
import { typedFlag } from '../shared/connection.js';

/** Options that carry over between related commands. */
const sharedOptions: readonly { readonly commands: readonly string[]; readonly options: readonly string[] }[] = [
  { commands: ['plan', 'copy'], options: ['replicas', 'max-bytes'] },
  { commands: ['open', 'finish'], options: ['leave'] },
  { commands: ['service', 'back'], options: ['client-id', 'durable', 'channel'] },
];
const readingOnly: readonly string[] = ['plan', 'status', 'verify'];

interface TypedOption {
  readonly name: string;
  readonly text: string;
}

/**
 * Builds the next command so that it can be pasted: it repeats the options of the current command that also apply to
 * the next. Environment variables need no repeating.
 */
export class NextSteps {
  private readonly given: TypedOption[] = [];
  private commands: readonly Command[] = [];
  private current: Command | undefined;

  /** Records the options that are passed. Call it after all commands and options are registered. */
  watch(program: Command): void {
    this.commands = program.commands;
    program.hook('preAction', (_, command) => void (this.current = command));
    for (const command of program.commands)
      for (const option of command.options) {
        const name = option.name();
        command.on(`option:${name}`, (value?: string) => {
          this.given.push({ name, text: value === undefined ? `--${name}` : typedFlag(name, value) });
        });
      }
  }

  /** Formats a command such as `migrate status --wait`, with the remark in parentheses. */
  after(next: string | NextCommand, remark?: string): string {
    const { command, names }: NextCommand = typeof next === 'string' ? { command: next } : next;
    const [, name = ''] = command.split(' ');
    const current = this.current?.name() ?? '';
    const shared = sharedOptions.find(({ commands }) => commands.includes(name) && commands.includes(current));
    const isSelected = (option: TypedOption): boolean =>
      name === current || shared?.options.includes(option.name) === true || this.isGlobal(option);
    const options = this.given.filter(isSelected).map(({ text }) => text);
    const missing = options.filter((text) => !` ${command} `.includes(` ${text} `));
    // Only `service` and `back` take an argument, the service name.
    const others = shared === undefined ? [] : (this.current?.args ?? []);
    const line = formatShellCommand(`nestjs-stan ${command}`, names ?? others, missing);
    return remark === undefined ? line : `${line} (${remark})`;
  }

  /** Suggestions after a command has failed halfway. */
  afterFailure(): string[] {
    return readingOnly.includes(this.current?.name() ?? '') ? [] : this.again();
  }

  /** Suggestions after an interruption: repeat the command, or undo it. */
  again(): string[] {
    const name = this.current?.name() ?? '';
    const again = `next: ${this.after(`migrate ${name}`)}`;
    if (name === 'service') return [again, `or: ${this.after('migrate back', 'to start it with STAN as before')}`];
    if (name === 'back') return [again, `or: ${this.after('migrate service', 'to start it on JetStream')}`];
    return [again];
  }

  /** Whether every command has the option, as with the connection flags. */
  private isGlobal({ name }: TypedOption): boolean {
    return this.commands.every(({ options }) => options.some((option) => option.name() === name));
  }
}
