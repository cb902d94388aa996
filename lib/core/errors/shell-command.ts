/** A word as it is typed in a command: a shell takes spaces, quotes and some others for its own. */
export function shellQuote(word: string): string {
  return /^[\p{L}\p{N}_@%+:,./-]+$/u.test(word) ? word : `'${word.replaceAll("'", String.raw`'\''`)}'`;
}

/** An option with its value. If that begins with "-", it follows a "=": a program would read it as another option. */
export function formatShellOption(name: string, value: string): string {
  return `--${name}${value.startsWith('-') ? '=' : ' '}${shellQuote(value)}`;
}

/**
 * A command with its options, as they are typed, and the names that it takes. If one of these begins with "-", they come last,
 * behind `--`: any program takes what follows that for names.
 */
export function formatShellCommand(command: string, names: readonly string[], options: readonly string[] = []): string {
  const words = names.map(shellQuote);
  const isPlain = names.every((name) => !name.startsWith('-'));
  return [command, ...(isPlain ? [...words, ...options] : [...options, '--', ...words])].join(' ');
}

/** The command that ends the pause of a service; `options` as they are typed. */
export const resumeCommand = (subject: string, service: string, options: readonly string[] = []): string =>
  formatShellCommand('nestjs-stan resume', [subject], [formatShellOption('service', service), ...options]);
