/**
 * The argument of `StanAdmin.forget()`.
 * @publicApi
 */
export interface ForgetRequest {
  /** If the service has a group of its own name, `orders` means only that group, and `orders/*` means all. */
  readonly service: string;
  /** Only on this subject or pattern. */
  readonly subject?: string | undefined;
  /**
   * Only the durable of this name; the service may keep reading its others. If several durables on a subject have one name,
   * pass the client id of the instance, or the name of the JetStream consumer.
   */
  readonly durable?: string | undefined;
  /** Also deletes the service's versions, inbox ids and parked events in `stores`. */
  readonly records?: boolean | undefined;
  /** With `records`, also deletes the ids of these `inbox.consumer` names. */
  readonly consumers?: readonly string[] | undefined;
  /** Receives what will be removed. If it throws, nothing is changed. */
  readonly confirm?: ((plan: ForgetResult) => void | Promise<void>) | undefined;
  /** Shell-quoted flags to add to the commands that errors suggest. */
  readonly commandFlags?: readonly string[] | undefined;
}

/**
 * What `StanAdmin.forget()` removes.
 * @publicApi
 */
export interface ForgetResult {
  /** `total` is the number of events that the durable had left to handle. */
  readonly durables: readonly { readonly subject: string; readonly durableName: string; readonly total: number }[];
  /** Replay channels whose durable is kept, because a new one would run old replays again. */
  readonly keptReplays: readonly string[];
  /** Only with `records`. */
  readonly records?: Readonly<Record<'versions' | 'inbox' | 'parked' | 'runs', number>> | undefined;
  /** Names the durables and consumers that are kept, and any group of another service that may share the records. */
  readonly warnings?: readonly string[] | undefined;
}
