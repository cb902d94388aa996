import { uniqueClientId } from '../../core/options/connection.js';

/**
 * The copier's client id. It is fixed, so that a restarted copier takes over the old session and a second copier is
 * rejected.
 */
export const copierClientId = 'nestjs-stan-migrate-copy';

/** The copier's durable, which tracks the events forwarded after `migrate open`. */
export const forwarderDurable = 'nestjs-stan-migrate';

/** Whether a STAN client belongs to the migration commands. */
export const isOwnClient = (clientId: string): boolean => clientId.startsWith('nestjs-stan-migrate');

/** Generates the client id of a short, read-only session. */
export const createProbeClientId = uniqueClientId('nestjs-stan-migrate-look');
