/** A current or imminent problem. */
export interface Finding {
  /** `error`: events are lost or not handled. `warning`: that is likely to happen. `info`: probably intentional. */
  readonly severity: 'error' | 'warning' | 'info';
  /** Stable across releases. */
  readonly rule: string;
  readonly subject?: string;
  readonly service?: string;
  readonly finding: string;
  readonly remedy: string;
}
