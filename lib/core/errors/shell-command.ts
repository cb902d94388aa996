/** Quotes a word for a POSIX shell, if it needs it. */
export function shellQuote(word: string): string {
  return /^[\p{L}\p{N}_@%+:,./-]+$/u.test(word) ? word : `'${word.replaceAll("'", String.raw`'\''`)}'`;
}

/** Formats a flag with its value. A value that starts with "-" follows "=", or it would be parsed as another flag. */
export function formatShellOption(name: string, value: string): string {
  return `--${name}${value.startsWith('-') ? '=' : ' '}${shellQuote(value)}`;
}

/** Formats a command that the user can paste. If an argument starts with "-", all arguments go last, after `--`. */
export function formatShellCommand(command: string, names: readonly string[], options: readonly string[] = []): string {
  const words = names.map(shellQuote);
  const isPlain = names.every((name) => !name.startsWith('-'));
  return [command, ...(isPlain ? [...words, ...options] : [...options, '--', ...words])].join(' ');
}

/** The command that resumes a paused service. `options` must already be quoted. */
export const resumeCommand = (subject: string, service: string, options: readonly string[] = []): string =>
  formatShellCommand('nestjs-stan resume', [subject], [formatShellOption('service', service), ...options]);

/** The command that removes one durable. `options` must already be quoted. */
export function forgetCommand(
  subject: string,
  service: string,
  durable: string,
  options: readonly string[] = [],
): string {
  const flags = [formatShellOption('channel', subject), formatShellOption('durable', durable), ...options];
  return formatShellCommand('nestjs-stan forget', [service], flags);
}

/** The command that dead-letters one event. `options` must already be quoted. */
export function deadLetterCommand(
  subject: string,
  service: string,
  sequence: number,
  options: readonly string[] = [],
): string {
  const flags = [formatShellOption('service', service), `--sequence ${sequence}`, ...options];
  return formatShellCommand('nestjs-stan dead-letters add', [subject], flags);
}
