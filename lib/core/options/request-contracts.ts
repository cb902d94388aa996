/**
 * The part of a `defineRequests()` contract that a client uses.
 * @publicApi
 */
// eslint-disable-next-line @typescript-eslint/no-explicit-any -- a contract of any requests
export interface StanRequestContract<TRequests extends Record<string, any> = any> {
  /** Type-only: gives the client its request types. */
  readonly sent: TRequests;
  /** The `RequestRules` of each subject. @internal */
  readonly rules: ReadonlyMap<string, unknown>;
}

/** The option `requests` of a client. */
export type RequestContracts = StanRequestContract | readonly StanRequestContract[];

/** By shape, since another copy of this package may have created them. */
export function isRequestContracts(value: unknown): boolean {
  return [value].flat().every((contract) => (contract as Partial<StanRequestContract> | null)?.rules instanceof Map);
}
