/**
 * Selects one page of a list.
 * @publicApi
 */
export interface PageQuery {
  /**
   * The maximum number of items.
   * @defaultValue 50
   */
  readonly limit?: number | undefined;
  /** The `next` of the previous page. */
  readonly cursor?: string | undefined;
}

/**
 * One page of a list.
 * @publicApi
 */
export interface Page<Item> {
  readonly items: readonly Item[];
  /** The cursor of the next page; absent on the last. A search that reached a limit may have it without any items. */
  readonly next?: string | undefined;
}

/**
 * A source that could not be read. Whatever it holds is missing from the result.
 * @publicApi
 */
export interface UnavailableSource {
  /** `stream` is a JetStream stream or consumer whose servers are down. */
  readonly source: 'broker' | 'stream' | 'dead-letters' | 'delayed' | 'store' | 'parked';
  /** Such as `the stream "orders"`. */
  readonly name: string;
  readonly message: string;
  /** True if a database responded, but its role lacks the permission to read the source. */
  readonly isForbidden?: boolean | undefined;
  /** True if the monitored STAN server responded, but is a standby, which knows no channels. */
  readonly isStandby?: boolean | undefined;
}

/**
 * A payload after redaction.
 * @publicApi
 */
export interface PayloadView {
  /** The stored text, so numbers keep every digit. Empty if the payload is hidden. */
  readonly text: string;
  /** `base64` if the payload is not UTF-8; `hidden` if the option `redact` withholds it. */
  readonly encoding: 'utf8' | 'base64' | 'hidden';
  /** The size of the stored payload. */
  readonly bytes: number;
  /** True if `text` was cut at `limits.payloadBytes`. */
  readonly truncated: boolean;
}

/**
 * The outcome of an action.
 * @publicApi
 */
export interface ActionResult {
  readonly done: number;
  /** Above 0 if the action stopped at one of the `limits`: repeat the call to continue. */
  readonly remaining: number;
  /** Anything else that the operator should know, such as an instance that ignores a pause. */
  readonly warnings: readonly string[];
}
