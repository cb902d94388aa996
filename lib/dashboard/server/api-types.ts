/** The response of `GET info`. */
export interface DashboardInfo {
  readonly version: string;
  readonly driver: 'stan' | 'jetstream';
  readonly label: string | null;
  readonly user: string;
  readonly readOnly: boolean;
  /** False if payloads are withheld. */
  readonly payloads: boolean;
  /** How many event stores are connected. */
  readonly stores: number;
}

/** The response of every POST. */
export interface ActionResponse {
  readonly done: number;
  readonly remaining: number;
  /** Absent if there are none. */
  readonly warnings?: readonly string[];
}
