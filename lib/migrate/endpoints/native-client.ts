import type { Driver } from '../../core/driver/driver.js';

/** The parts of the STAN client's NATS connection that the migration uses. Its messages are Latin-1 strings. */
interface NativeConnection {
  readonly info?: { readonly max_payload?: number } | null;
  subscribe(subject: string, callback: (message: string, reply: string) => void): number;
  unsubscribe(id: number): void;
  publish(subject: string, message: Buffer, reply?: string): void;
  requestOne(subject: string, data: string, options: object, timeoutMs: number, done: (reply: unknown) => void): void;
}

/** STAN's `max_payload`, which includes headers. */
export const getMaxPayload = (session: Driver): number => getNativeClient(session).nc.info?.max_payload ?? 0;

/** The underlying NATS connection, for requests outside the STAN protocol. */
export const getNativeClient = (session: Driver): { readonly nc: NativeConnection } =>
  session.native() as { readonly nc: NativeConnection };

/** Sends an empty request. Resolves with the reply, or with an error if there is none. */
export function requestOne(session: Driver, subject: string, timeoutMs: number): Promise<unknown> {
  return new Promise((resolve) => getNativeClient(session).nc.requestOne(subject, '', {}, timeoutMs, resolve));
}
