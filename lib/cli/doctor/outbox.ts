import { formatShellOption } from '../../core/errors/shell-command.js';
import { maxOutboxAgeMs } from '../../core/outbox/outbox-monitor.js';
import type { OutboxAdmin } from '../../core/outbox/outbox-admin.js';
import type { CliIo } from '../shared/cli-io.js';
import { printMessage } from '../shared/cli-io.js';
import { describeMissingOutbox, withOutbox } from '../shared/outbox.js';
import { formatAge } from '../shared/output.js';
import type { Finding } from './finding.js';

/** Reports refused and long-waiting events in the outbox of `--database`. */
export async function examineOutbox(
  { database, schema }: { readonly database?: string; readonly schema: string },
  io: CliIo,
): Promise<Finding[]> {
  if (database === undefined) return [];
  const findings = await withOutbox({ url: database, schema }, 'read', (outbox) =>
    examine(outbox, schema, io.now().getTime()),
  );
  if (findings === undefined) printMessage(io.stderr, describeMissingOutbox(schema));
  return findings ?? [];
}

async function examine(outbox: OutboxAdmin, schema: string, now: number): Promise<Finding[]> {
  const findings: Finding[] = [];
  for (const [service, { waiting, refused, oldestMs }] of await outbox.stats(now)) {
    // The URL is left out because it may contain a password.
    const flags = ['--database URL', formatShellOption('schema', schema), formatShellOption('service', service)].join(
      ' ',
    );
    if (refused > 0) {
      const [first] = await outbox.list({ service }, now, 1);
      findings.push({
        severity: 'error',
        rule: 'outbox-refused',
        service,
        finding: `the outbox has ${refused} refused and ${waiting} waiting events; the oldest refusal: ${first?.error ?? 'none'}`,
        remedy: `fix the cause, or discard the event; to list them: nestjs-stan outbox list ${flags}`,
      });
    } else if (oldestMs > maxOutboxAgeMs) {
      findings.push({
        severity: 'error',
        rule: 'outbox-stalled',
        service,
        finding: `the oldest of ${waiting} events in the outbox has waited for ${formatAge(oldestMs)}`,
        remedy: `check that the service is running and can reach the broker; to list them: nestjs-stan outbox list ${flags}`,
      });
    }
  }
  return findings;
}
