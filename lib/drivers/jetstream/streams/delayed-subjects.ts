// The subjects of delayed events, and how to recognize the streams that store or source them.
import { formatShellCommand } from '../../../core/errors/shell-command.js';
import { holds } from '../connection/jetstream-api.js';
import type { StreamConfig, StreamSource } from '../connection/jetstream-api.js';
import { escapeName } from '../escape-name.js';

/** A delayed event is stored as a schedule on `_later.<subject>.<id>`. */
export const schedulePrefix = '_later';
/** When the schedule fires, the server moves the event to `_due.<subject>`, from where the target stream sources it. */
export const duePrefix = '_due';

/** The id is escaped into one token, so that no two events share a schedule subject. */
export function toScheduleSubject(subject: string, id: string): string {
  return `${schedulePrefix}.${subject}.${escapeName(id)}`;
}

export function toDueSubject(subject: string): string {
  return `${duePrefix}.${subject}`;
}

/** The subject that an event in the schedule stream was emitted to. */
export function toEventSubject(stored: string): string {
  const tokens = stored.split('.');
  return tokens.slice(1, tokens[0] === schedulePrefix ? -1 : undefined).join('.');
}

/** Whether this is the stream that stores delayed events. No service reads from it. */
export function isScheduleStream(config: Pick<StreamConfig, 'subjects'>): boolean {
  return holds(config, toScheduleSubject('any', 'id')) && holds(config, toDueSubject('any'));
}

/** Whether a stream stores delayed events, or receives them when they are due. */
export function hasDelayedEvents(config: StreamConfig): boolean {
  return isScheduleStream(config) || (config.sources ?? []).some(isDueSource);
}

/** Whether a stream sources anything besides its own due events. */
export function hasForeignSources({ sources = [] }: Pick<StreamConfig, 'sources'>): boolean {
  return !sources.every(isDueSource);
}

function isDueSource({ subject_transforms: transforms }: StreamSource): boolean {
  return transforms?.every(({ src }) => src.startsWith(`${duePrefix}.`)) === true;
}

/** The command that releases the delayed events of a replicated stream: a new leader restarts sources and schedules. */
export function formatStepDown(stream: string): string {
  return formatShellCommand('nats stream cluster step-down', [stream]);
}

/** The advice that follows raising the replicas of a stream with delayed events from one. */
export function adviseStepDown(stream: string): string {
  return `once its replicas are current, run "${formatStepDown(stream)}"`;
}
