import type { StanConnectionOptions } from '../../core/options/connection.js';
import type { StanEventStore } from '../../core/store/event-store.js';

/**
 * The options of `StanAdmin`. Those for the connection mean the same as on `ServerStan`, but `clusterId` defaults to
 * `test-cluster` and `clientId` is generated.
 * @publicApi
 */
export interface StanAdminOptions extends Partial<
  Pick<StanConnectionOptions, 'servers' | 'driver' | 'clusterId' | 'clientId' | 'connection'>
> {
  /** The monitoring URLs of all servers. On STAN, whatever reads the broker needs it; on JetStream, the storage check. */
  readonly monitoring?: string | readonly string[] | undefined;
  /** The event stores of the services, for outbox and parked events. */
  readonly stores?: readonly Pick<StanEventStore, 'openAdmin'>[] | undefined;
  /**
   * How long a call waits for the broker or a store. Unit: milliseconds.
   * @defaultValue 10000
   */
  readonly timeoutMs?: number | undefined;
  /** Bounds the time and size of each call. Set it if you serve the results over HTTP. */
  readonly limits?: StanAdminLimits | undefined;
  /** Hides secrets in payloads and headers before they are searched or returned. By default nothing is hidden. */
  readonly redact?: StanAdminRedaction | undefined;
  /**
   * Gives events and dead letters with a `traceparent` header a `traceUrl`. `{traceId}` is replaced, as in
   * `https://jaeger.example.com/trace/{traceId}`.
   */
  readonly traceUrl?: string | undefined;
  /** Receives progress messages, such as a lost connection, and the groups whose events an action has given up. */
  readonly log?: ((message: string) => void) | undefined;
  /**
   * Lets `deadLetters` work on STAN without `monitoring`, at the cost that reading a misspelled queue creates it.
   * @defaultValue false
   */
  readonly mayCreateChannels?: boolean | undefined;
}

/**
 * Bounds the work of one call, for callers that serve requests. Only `indexedEntries` has a default.
 * @publicApi
 */
export interface StanAdminLimits {
  /** After this time a call returns what it has, with `remaining`, `next` or `partial`. Unit: milliseconds. */
  readonly timeMs?: number | undefined;
  /** The dead letters that one call replays or drops. */
  readonly actionEntries?: number | undefined;
  /** The events or dead letters that one search reads. */
  readonly searchedEvents?: number | undefined;
  /**
   * The open dead letters per queue that are kept in memory. Later ones are left out until there is room.
   * @defaultValue 500000
   */
  readonly indexedEntries?: number | undefined;
  /** Longer payloads are cut. Unit: bytes. */
  readonly payloadBytes?: number | undefined;
}

/**
 * Applied to every event before it is searched, cut or returned. A value that it removes is also hidden in the errors and
 * keys of that event, and these are hidden whole if the event cannot be read. Replays send the original.
 * @publicApi
 */
export interface StanAdminRedaction {
  /** Returns the payload to show, or `undefined` to hide it. */
  payload(data: Buffer): Buffer | undefined;
  /** Returns the headers to show. */
  headers(headers: Readonly<Record<string, string>>): Readonly<Record<string, string>>;
  /** Applies the dashboard's own redaction after the hooks, with these additional names. @internal */
  readonly secretNames?: readonly string[];
  /** Hides all payloads, and with them the errors and keys of events. @internal */
  readonly hidesPayloads?: boolean;
}
