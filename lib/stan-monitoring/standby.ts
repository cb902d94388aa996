import type { Serverz } from './streaming-types.js';

/** The standby of a fault tolerance group has not opened the store, so it responds like a server without channels. */
export function isStandby({ state }: Pick<Serverz, 'state'>): boolean {
  return state === 'FT_STANDBY';
}

export const standbyMessage =
  'the monitored STAN server is a standby, which knows no channels or subscriptions: list the monitoring URLs of all ' +
  'servers, separated by commas';

/** Receives `standbyMessage`, to report or to throw. With `ignore`, a standby counts as a server without channels. */
export type OnStandby = ((message: string) => void) | 'ignore';
