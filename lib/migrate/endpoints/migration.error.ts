/** Why a migration step was rejected or failed. Branch on this, not on the message. */
export type MigrationProblem =
  /** Members of the service are connected. */
  | 'service-runs'
  /** No durable matches the selection. */
  | 'no-such-service'
  /** The selection is ambiguous. */
  | 'unclear-service'
  /** The copy has not caught up. */
  | 'channel-behind'
  /** `migrate copy` has not created the channel's stream yet. */
  | 'not-copied'
  /** Another client created the stream or wrote to it. */
  | 'foreign-stream'
  /** The migration has passed the point where this step can be done or undone. */
  | 'too-late'
  /** Events that a service has not handled would be lost. */
  | 'would-lose'
  /** Another step has to run first. */
  | 'too-early'
  /** The servers report inconsistent state; nothing was changed. */
  | 'does-not-agree'
  /** A server's version or configuration does not meet the requirements. */
  | 'server-unfit'
  /** Another copier is running. */
  | 'already-copying'
  /** STAN still has clients or receives events. */
  | 'still-used';

/** The command to run next, such as `migrate status --wait`, with its arguments but without connection flags. */
export interface NextCommand {
  readonly command: string;
  readonly names?: readonly string[];
}

/** A migration step was rejected or could not complete. */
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
