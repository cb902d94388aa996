/**
 * The client id of the copier: fixed, so that a new process takes over the session of one that was killed, and a second
 * copier is refused.
 */
export const copierClientId = 'nestjs-stan-migrate-copy';

/** The durable by which STAN remembers what was forwarded after `migrate open`; it belongs to the copier's client id. */
export const forwarderDurable = 'nestjs-stan-migrate';

/** Whether a client of the STAN server is one of this command, and no service or publisher. */
export const isOwnClient = (clientId: string): boolean => clientId.startsWith('nestjs-stan-migrate');
