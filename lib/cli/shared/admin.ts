import { StanAdmin } from '../../admin/index.js';
import type { StanAdminOptions, UnavailableSource } from '../../admin/index.js';
import { describeLeftOut } from '../../admin/shared/failures.js';
import { parseOptionalMonitoring } from '../../admin/shared/optional-monitoring.js';
import type { CliIo } from './cli-io.js';
import { printMessage } from './cli-io.js';
import { isJetStream, resolveMonitoringUrl, toConnectionOptions } from './connection.js';
import type { ConnectionFlags } from './connection.js';
import { withStores } from './database.js';
import type { DatabaseFlags } from './database.js';

/** @throws UsageError for a file that cannot be read, or an invalid monitoring URL */
export async function toAdminOptions(flags: ConnectionFlags, io: CliIo): Promise<StanAdminOptions> {
  const { driver, connection = {} } = await toConnectionOptions(flags);
  return {
    servers: flags.servers,
    clusterId: flags.cluster,
    driver,
    connection,
    timeoutMs: flags.timeout,
    ...(flags.clientId !== undefined && { clientId: flags.clientId }),
    monitoring: isJetStream(flags) ? parseOptionalMonitoring(flags.monitoring) : resolveMonitoringUrl(flags),
    log: (message) => printMessage(io.stderr, message),
  };
}

/** Gives `work` a `StanAdmin` for the broker and the database that the flags name, and closes both afterwards. */
export function withAdmin<T>(
  flags: ConnectionFlags & Partial<DatabaseFlags>,
  io: CliIo,
  work: (admin: StanAdmin) => Promise<T>,
  overrides: StanAdminOptions = {},
): Promise<T> {
  return withStores(flags, async (stores) => {
    const options = await toAdminOptions(flags, io);
    const admin = new StanAdmin({ ...options, stores, limits: { indexedEntries: Infinity }, ...overrides });
    try {
      return await work(admin);
    } finally {
      await admin.close();
    }
  });
}

export function printWarnings(io: CliIo, warnings: readonly string[]): void {
  for (const warning of warnings) printMessage(io.stderr, warning);
}

/** Reports the sources that could not be read. Returns true if the command should fail because of one. */
export function printUnavailable(io: CliIo, unavailable: readonly UnavailableSource[]): boolean {
  for (const one of unavailable) {
    const { source, name, message } = one;
    const text = source === 'parked' ? `left out: parked events (${message})` : message;
    if (isFailure(one)) printMessage(io.stderr, `error: ${text}`);
    else printMessage(io.stderr, source === 'stream' ? describeLeftOut(name) : text);
  }
  return unavailable.some(isFailure);
}

/**
 * A stream that is down is a finding, a script may ask each server of a fault tolerance group, and a role may have been
 * set up to monitor only the outbox.
 */
export function isFailure({ source, isForbidden, isStandby }: UnavailableSource): boolean {
  return source !== 'stream' && isStandby !== true && !(source === 'parked' && isForbidden === true);
}
