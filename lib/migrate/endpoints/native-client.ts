import type { Driver } from '../../core/driver/driver.js';

/** The connection of the vendor's client, as far as a migration needs it; its texts have a character per byte. */
interface NativeConnection {
  readonly info?: { readonly max_payload?: number } | null;
  subscribe(subject: string, callback: (message: string, reply: string) => void): number;
  unsubscribe(id: number): void;
  publish(subject: string, message: Buffer, reply?: string): void;
  requestOne(subject: string, data: string, options: object, timeoutMs: number, done: (reply: unknown) => void): void;
}

/** The most bytes that an event may have on STAN, headers included. */
export const getMaxPayload = (session: Driver): number => getNativeClient(session).nc.info?.max_payload ?? 0;

/** What questions are sent by that STAN's own protocol does not have. */
export const getNativeClient = (session: Driver): { readonly nc: NativeConnection } =>
  session.native() as { readonly nc: NativeConnection };
