import { nearestName } from '../../core/errors/nearest-name.js';
import { redactSecrets } from '../../core/errors/redact.js';
import type { DeclaredFlag } from '../../core/options/flags.js';
import { UsageError } from '../shared/cli-io.js';
import { applyFlag, foreignFlags, serverFlags, spell, valueName } from './server-flags.js';
import { defaultSettings } from './server-settings.js';
import type { ServerSettings } from './server-settings.js';

const byName = new Map(serverFlags.flatMap((flag) => flag.names.map((name) => [name, flag] as const)));

/**
 * Parses flags as Go's flag package does: one or two dashes, `-p 4222` or `-p=4222`. A boolean flag takes a value only
 * after `=`. The last occurrence wins.
 * @throws UsageError for an unknown flag (with a suggestion) or an invalid value
 */
export function parseFlags(argv: readonly string[]): ServerSettings {
  const settings = defaultSettings();
  for (let index = 0; index < argv.length; index += 1) {
    const word = argv[index] ?? '';
    const [, shown = '', name = '', inline] = /^(--?([^-=][^=]*))(?:=(.*))?$/s.exec(word) ?? [];
    if (name === '') throw new UsageError(`unexpected argument "${redactSecrets(word)}": flags begin with - or --`);
    const flag = byName.get(name);
    if (flag === undefined) throw new UsageError(explainUnknown(shown, name));
    if (inline !== undefined) applyFlag(flag, settings, inline, shown);
    else if (flag.kind === 'switch') applyFlag(flag, settings, 'true', shown);
    else applyFlag(flag, settings, valueAfter(argv, ++index, shown, flag), shown);
  }
  checkTogether(settings);
  return settings;
}

function valueAfter(argv: readonly string[], index: number, shown: string, flag: DeclaredFlag): string {
  const value = argv[index];
  if (value === undefined) throw new UsageError(`${shown} needs a value: ${shown} ${valueName(flag) ?? ''}`);
  return value;
}

function checkTogether(settings: ServerSettings): void {
  const { store, directory, user, password, token } = settings;
  if (settings.showHelp || settings.showVersion) return;
  if (store === 'FILE' && directory === undefined) throw new UsageError('-st FILE needs --dir <directory>');
  if (store !== 'FILE' && directory !== undefined)
    throw new UsageError('--dir needs -st FILE, or the events are kept only in memory');
  if (password !== undefined && user === undefined) throw new UsageError('--pass needs --user <name>');
  if (user !== undefined && password === undefined) throw new UsageError('--user needs --pass <password>');
  if (user !== undefined && token !== undefined) throw new UsageError('give either --user and --pass, or --auth');
}

function explainUnknown(shown: string, name: string): string {
  if (foreignFlags.includes(name)) {
    return `${shown} is a flag of nats-streaming-server that the embedded broker does not have`;
  }
  const nearest = nearestName(name, [...byName.keys()]);
  return nearest === undefined ? `unknown flag ${shown}` : `unknown flag ${shown}; did you mean ${spell(nearest)}?`;
}
