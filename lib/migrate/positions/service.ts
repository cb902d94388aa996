import { formatShellOption } from '../../core/errors/shell-command.js';
import type { NextCommand } from '../endpoints/migration.error.js';

/**
 * Selects a service across all channels. `name` matches the queue group or, for durables without a group, the durable
 * name; failing that, the durable name of groups. The other fields narrow the selection. `{ clientId: 'billing-0' }`
 * alone selects all of that client's durables without a group.
 */
export interface ServiceSelection {
  readonly name?: string | undefined;
  /** Says which durables `name` stands for, if the services' records have that name. */
  readonly includes?: ((durable: DurableIdentity) => boolean) | undefined;
  readonly clientId?: string | undefined;
  readonly durable?: string | undefined;
  readonly channel?: string | undefined;
}

export interface DurableIdentity {
  readonly channel: string;
  readonly durableName: string;
  readonly queueGroup: string | undefined;
  /** Set for a durable without a queue group, which belongs to one client id. */
  readonly clientId: string | undefined;
}

/** One durable of a service on one channel, with its STAN position and migration state. */
export interface DurablePosition extends DurableIdentity {
  /** Sent and not acked. */
  readonly pendingCount: number;
  readonly lastSent: number;
  /** The maximum number of unacked events per member. */
  readonly maxInFlight: number;
  /** Client ids that are subscribed now. */
  readonly members: readonly string[];
  /** Where the service should read from, according to the stage of its consumer. */
  readonly location: 'stan' | 'moving' | 'moved';
}

export interface Service {
  /** The queue group, or the durable name of one without a group. */
  readonly name: string;
  /** Set for durables without a queue group, whose client id is part of the service's identity. */
  readonly clientId: string | undefined;
  readonly positions: readonly DurablePosition[];
}

export function formatServiceName({ name, clientId }: Pick<Service, 'name' | 'clientId'>): string {
  return clientId === undefined ? name : `${name} of ${clientId}`;
}

/** The command that moves a service. */
export const getMoveCommand = ({ name, clientId }: Pick<Service, 'name' | 'clientId'>): NextCommand =>
  clientId === undefined
    ? { command: 'migrate service', names: [name] }
    : { command: `migrate service ${formatShellOption('client-id', clientId)}` };

/** A subscription that keeps no position on the server, so there is nothing to move. */
export interface Reader {
  readonly channel: string;
  readonly clientId: string;
  readonly queueGroup: string | undefined;
}

export interface Services {
  readonly services: readonly Service[];
  readonly readers: readonly Reader[];
}

/** The result of moving one durable. */
export interface MovedPosition extends DurableIdentity {
  readonly stream: string;
  readonly consumer: string;
  /** The service resumes after this sequence. */
  readonly lastSent: number;
  /** The number of unacked events, which are redelivered first. */
  readonly unacked: number;
  /** Unacked events that the channel's limits have dropped. */
  readonly dropped: number;
  /** True if an earlier run had already moved the durable. */
  readonly wasDone: boolean;
}

/** Progress callback: `done` of `total` events of one durable. */
export type MoveReport = (progress: {
  readonly channel: string;
  readonly durableName: string;
  readonly done: number;
  readonly total: number;
}) => void;
