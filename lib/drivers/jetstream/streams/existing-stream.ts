import { UnusedStreamOptionsError } from '../../../core/errors/options.js';
import { formatShellCommand, formatShellOption } from '../../../core/errors/shell-command.js';
import { covers } from '../../../core/options/subject-patterns.js';
import { nsPerMs } from '../../../core/util/clock.js';
import { adviseStepDown, hasDelayedEvents } from './delayed-subjects.js';
import type { StreamConfig } from '../connection/jetstream-api.js';
import type { JetStreamStreamOptions, ResolvedJetStreamOptions } from '../jetstream-options.js';
import { scaleUpCaution } from './replica-advice.js';
import { createStreamConfig, findDeclared } from './stream-config.js';

/**
 * A stream limit: its key in the configuration, the factor from the option's unit, and the flag of `nats stream edit`.
 */
interface Limit {
  readonly setting: 'num_replicas' | 'max_age' | 'max_msgs' | 'max_bytes' | 'duplicate_window';
  readonly unit: number;
  readonly flag: (value: number) => string;
}

export const limits: Readonly<Record<keyof JetStreamStreamOptions, Limit>> = {
  replicas: { setting: 'num_replicas', unit: 1, flag: (count) => `--replicas=${count}` },
  maxAgeMs: { setting: 'max_age', unit: nsPerMs, flag: (ms) => `--max-age=${ms / 1_000}s` },
  maxMessages: { setting: 'max_msgs', unit: 1, flag: (count) => `--max-msgs=${count}` },
  maxBytes: { setting: 'max_bytes', unit: 1, flag: (bytes) => `--max-bytes=${bytes}` },
  duplicateWindowMs: { setting: 'duplicate_window', unit: nsPerMs, flag: (ms) => `--dupe-window=${ms / 1_000}s` },
};

/** An option whose value differs from the configuration of an existing stream. */
export interface StreamDifference {
  readonly option: string;
  readonly wanted: unknown;
  readonly existing: unknown;
  /** The update that would apply the option. */
  readonly change: Partial<StreamConfig>;
  readonly flag: string;
  /** What an operator must do before and after the update, as the end of a sentence. */
  readonly followUp?: string;
  /** The update only raises a limit or adds subjects, so it deletes no events. */
  readonly isRaise: boolean;
}

/** Compares a stream of events with the options that were set explicitly; defaults are ignored. */
export function findDifferences(
  options: ResolvedJetStreamOptions,
  subject: string,
  existing: StreamConfig,
): StreamDifference[] {
  const declared = findDeclared(options, subject);
  const wanted = createStreamConfig(options, subject);
  const { given } = declared?.settings ?? options.stream;
  const differences = given.flatMap((option) => compareLimit(option, wanted, existing) ?? []);
  const missing = declared?.name === existing.name ? compareSubjects(declared.subjects, existing) : undefined;
  return missing === undefined ? differences : [...differences, missing];
}

export function compareLimit(
  option: keyof JetStreamStreamOptions,
  { [limits[option].setting]: wanted }: StreamConfig,
  existing: StreamConfig,
): StreamDifference | undefined {
  const { setting, unit, flag } = limits[option];
  const { [setting]: found = 0 } = existing;
  if (wanted === undefined || wanted === found) return undefined;
  const stepDown = hasDelayedEvents(existing) ? `; after that edit, ${adviseStepDown(existing.name)}` : '';
  return {
    option,
    wanted: wanted / unit,
    existing: found > 0 ? found / unit : 'no limit',
    change: { [setting]: wanted },
    flag: flag(wanted / unit),
    ...(option === 'replicas' && found === 1 && { followUp: `; ${scaleUpCaution}${stepDown}` }),
    isRaise: found > 0 && (wanted <= 0 || wanted > found),
  };
}

function compareSubjects(
  declared: readonly string[],
  { subjects: existing = [] }: StreamConfig,
): StreamDifference | undefined {
  const missing = declared.filter((subject) => !existing.some((one) => covers(one, subject)));
  if (missing.length === 0) return undefined;
  // The server rejects a subject that another subject of the same stream covers.
  const subjects = [...existing.filter((subject) => !missing.some((one) => covers(one, subject))), ...missing];
  const flag = formatShellOption('subjects', subjects.join(','));
  return { option: 'subjects', wanted: declared, existing, change: { subjects }, flag, isRaise: true };
}

/** Lists the differences and how to apply them. `reason` is why the automatic update failed. */
export function toWarning(
  name: string,
  differences: readonly StreamDifference[],
  { existing }: Pick<ResolvedJetStreamOptions, 'existing'>,
  reason?: string,
): UnusedStreamOptionsError {
  const pick = (value: 'wanted' | 'existing'): object =>
    Object.fromEntries(differences.map((difference) => [difference.option, difference[value]]));
  const flags = differences.map(({ flag }) => flag);
  const deletes = differences.some(({ isRaise }) => !isRaise)
    ? ', which immediately deletes the events that exceed a lowered limit'
    : '';
  const why = reason === undefined ? '' : `it could not be changed: ${reason}; `;
  const update = existing === 'keep' && deletes === '' ? "set existing: 'update', or " : '';
  const followUps = differences.map(({ followUp = '' }) => followUp).join('');
  const advice = `${why}${update}run "${formatShellCommand('nats stream edit', [name], flags)}"${deletes}, or leave the options out${followUps}`;
  return new UnusedStreamOptionsError(name, pick('wanted'), { existing: pick('existing'), advice });
}
