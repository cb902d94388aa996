import { formatShellOption } from '../../core/errors/shell-command.js';
import type { NextCommand } from '../endpoints/migration.error.js';

/**
 * Which service is meant: all durables with the queue group `name`, and those without a group that are called so, over all
 * channels; if there are none, the groups with a durable of that name. The others narrow it. A durable without a group belongs to its client id: `{ clientId: 'billing-0' }` means all of that client.
 */
export interface ServiceSelection {
  readonly name?: string | undefined;
  readonly clientId?: string | undefined;
  readonly durable?: string | undefined;
  readonly channel?: string | undefined;
}

/** What a durable is known by. */
export interface DurableIdentity {
  readonly channel: string;
  readonly durableName: string;
  readonly queueGroup: string | undefined;
  /** Of a durable without a group: the client id that it belongs to. */
  readonly clientId: string | undefined;
}

/** One durable of a service on one channel, as STAN keeps it and as far as it is moved. */
export interface DurablePosition extends DurableIdentity {
  /** Sent and not acked. */
  readonly pendingCount: number;
  readonly lastSent: number;
  /** The most events that a member may have unacked. */
  readonly maxInFlight: number;
  /** Client ids that are subscribed now. */
  readonly members: readonly string[];
  /** Where the service is to read from: decided by the stage of its consumer. */
  readonly location: 'stan' | 'moving' | 'moved';
}

export interface Service {
  /** The queue group, or the durable name of one without a group. */
  readonly name: string;
  /** Of durables without a group: their client id, which is part of what the service is. */
  readonly clientId: string | undefined;
  readonly positions: readonly DurablePosition[];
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

/** What became of one durable. */
export interface MovedPosition extends DurableIdentity {
  readonly stream: string;
  readonly consumer: string;
  /** The service goes on behind this sequence … */
  readonly lastSent: number;
  /** … after so many that it had not acked. */
  readonly unacked: number;
  /** Unacked ones that the channel's limits have dropped. */
  readonly dropped: number;
  /** True if an earlier run had done it. */
  readonly wasDone: boolean;
}

/** Called as a move goes on: `done` of `total` events of one durable. */
export type MoveReport = (progress: {
  readonly channel: string;
  readonly durableName: string;
  readonly done: number;
  readonly total: number;
}) => void;
