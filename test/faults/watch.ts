import type { ClientStan, ServerStan, StanConnectionEvent, StanStatus } from 'nestjs-stan';

/** Records the connection events and statuses of a server or client. */
export interface ConnectionWatch {
  /** The status when the watch began, and every change since. */
  readonly statuses: readonly StanStatus[];
  readonly events: readonly StanConnectionEvent[];
  /** The events' types, in order. */
  readonly types: readonly StanConnectionEvent['type'][];
  /** The same without failed connect attempts, whose number depends on timing. */
  readonly changes: readonly StanConnectionEvent['type'][];
  count(type: StanConnectionEvent['type']): number;
}

const types = [
  'connectAttemptFailed',
  'transportLost',
  'transportRestored',
  'serverSilent',
  'serverAnswered',
  'sessionLost',
  'sessionRestored',
  'subscribeAttemptFailed',
  'gaveUp',
  'warning',
] as const satisfies readonly StanConnectionEvent['type'][];

/** May be called before the connection is opened. */
export function watchConnection(connection: ServerStan | ClientStan): ConnectionWatch {
  const statuses: StanStatus[] = [];
  const events: StanConnectionEvent[] = [];
  connection.status.subscribe((status) => void statuses.push(status));
  // Both types emit these events, but their generic signatures cannot be called on the union.
  const listen = connection.on.bind(connection) as (
    type: string,
    listener: (event: StanConnectionEvent) => void,
  ) => void;
  for (const type of types) listen(type, (event) => void events.push(event));
  return {
    statuses,
    events,
    get types() {
      return events.map(({ type }) => type);
    },
    get changes() {
      return events.map(({ type }) => type).filter((type) => type !== 'connectAttemptFailed');
    },
    count: (type) => events.filter((event) => event.type === type).length,
  };
}
