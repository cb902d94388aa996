import { formatShellCommand, formatShellOption } from '../errors/shell-command.js';
import { hasTypes, toFields } from './reply-fields.js';

/**
 * A durable on STAN whose position has moved to JetStream, so that reading it would repeat events. `migrate service`
 * lists it in the field `moved` of the control channel's messages, until `migrate back` removes it.
 */
export interface MovedDurable {
  readonly subject: string;
  readonly durableName: string | undefined;
  readonly queueGroup?: string | undefined;
  /** Set for a durable without a queue group, which belongs to one client id. */
  readonly clientId?: string | undefined;
}

/** Reads the list in a control channel message, skipping malformed entries. */
export function parseMovedDurables(bytes: Uint8Array): MovedDurable[] {
  try {
    const { moved } = JSON.parse(Buffer.from(bytes).toString('utf8')) as Record<string, unknown>;
    return Array.isArray(moved) ? moved.filter(isMovedDurable) : [];
  } catch {
    return []; // not JSON
  }
}

export function isSameDurable(one: MovedDurable, other: MovedDurable): boolean {
  return (
    one.subject === other.subject &&
    one.durableName === other.durableName &&
    one.queueGroup === other.queueGroup &&
    one.clientId === other.clientId
  );
}

/** The command that returns a durable to STAN, with the other groups of its service if that has a name. */
export function formatBackCommand({ queueGroup, durableName = '', clientId }: MovedDurable, service?: string): string {
  const options = clientId === undefined ? [] : [formatShellOption('client-id', clientId)];
  return formatShellCommand('nestjs-stan migrate back', [service ?? queueGroup ?? durableName], options);
}

function isMovedDurable(value: unknown): value is MovedDurable {
  const { subject, durableName, queueGroup, clientId } = toFields(value);
  return hasTypes([subject, durableName, queueGroup ?? clientId], []);
}
