/** Why a step of a migration was refused or ended. Tests and callers branch on it; the message is for people. */
export type MigrationProblem =
  /** Members of the service are connected. */
  | 'service-runs'
  /** No durable of STAN is meant by the selection. */
  | 'no-such-service'
  /** The selection leaves open which of several is meant. */
  | 'unclear-service'
  /** The stream does not hold yet what the step needs of it. */
  | 'channel-behind'
  /** There is no stream for the channel: `migrate copy` has not begun with it. */
  | 'not-copied'
  /** Somebody else has made the stream, or written to it. */
  | 'foreign-stream'
  /** It is too late for this step, or for taking it back: the move is further on. */
  | 'too-late'
  /** Events would be lost that a service has not handled. */
  | 'would-lose'
  /** The step needs another one first. */
  | 'too-early'
  /** What the servers say does not agree; nothing was changed. */
  | 'does-not-agree'
  /** A server, its version or its configuration cannot do what is needed. */
  | 'server-unfit'
  /** Another process copies. */
  | 'already-copying'
  /** Somebody still uses STAN. */
  | 'still-used';

/** What to run next, without connection flags: a command such as `migrate status --wait`, and the names that it takes. */
export interface NextCommand {
  readonly command: string;
  readonly names?: readonly string[];
}

/** A step of a migration refuses, or cannot end. */
export class MigrationError extends Error {
  override readonly name = 'MigrationError';

  readonly next: NextCommand | undefined;

  constructor(
    readonly problem: MigrationProblem,
    message: string,
    { next, ...options }: ErrorOptions & { readonly next?: string | NextCommand } = {},
  ) {
    super(message, options);
    this.next = typeof next === 'string' ? { command: next } : next;
  }
}
