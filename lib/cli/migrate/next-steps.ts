import type { Command } from 'commander';
import { formatShellCommand } from '../../core/errors/shell-command.js';
import type { NextCommand } from '../../migrate/endpoints/migration.error.js';
import { typedFlag } from '../shared/connection.js';

/** Commands that work on the same thing, and the options that say which: what one of them was given holds for the others. */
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
 * Names what to run next so that it works as it is typed: with the options that the command at work was given, as far as they
 * count there too. What the environment says holds for the next command by itself.
 */
export class NextSteps {
  private readonly given: TypedOption[] = [];
  private commands: readonly Command[] = [];
  private current: Command | undefined;

  /** Notes what is typed to the commands of a program, which have all their options. */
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

  /** `command`: such as `migrate status --wait`; the remark follows in brackets. */
  after(next: string | NextCommand, remark?: string): string {
    const { command, names }: NextCommand = typeof next === 'string' ? { command: next } : next;
    const [, name = ''] = command.split(' ');
    const current = this.current?.name() ?? '';
    const shared = sharedOptions.find(({ commands }) => commands.includes(name) && commands.includes(current));
    const isSelected = (option: TypedOption): boolean =>
      name === current || shared?.options.includes(option.name) === true || this.isGlobal(option);
    const options = this.given.filter(isSelected).map(({ text }) => text);
    const missing = options.filter((text) => !` ${command} `.includes(` ${text} `));
    // Only those that move a service take one: its name.
    const others = shared === undefined ? [] : (this.current?.args ?? []);
    const line = formatShellCommand(`nestjs-stan ${command}`, names ?? others, missing);
    return remark === undefined ? line : `${line} (${remark})`;
  }

  /** What to run if a command has failed halfway. */
  afterFailure(): string[] {
    return readingOnly.includes(this.current?.name() ?? '') ? [] : this.again();
  }

  /** What to run if a command was ended halfway: the same, or its opposite. */
  again(): string[] {
    const name = this.current?.name() ?? '';
    const again = `next: ${this.after(`migrate ${name}`)}`;
    if (name === 'service') return [again, `or: ${this.after('migrate back', 'to start it with STAN as before')}`];
    if (name === 'back') return [again, `or: ${this.after('migrate service', 'to start it on JetStream')}`];
    return [again];
  }

  /** Whether every command has it, such as those that say where the servers are. */
  private isGlobal({ name }: TypedOption): boolean {
    return this.commands.every(({ options }) => options.some((option) => option.name() === name));
  }
}
