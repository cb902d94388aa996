import { replayedSubject } from '../../core/dead-letters/dead-letter.js';
import { errorText } from '../../core/errors/describe.js';
import { formatShellOption } from '../../core/errors/shell-command.js';
import { formatCount } from '../../core/util/format.js';
import type { MovedPosition } from '../../migrate/positions/service.js';
import type { CliIo } from '../shared/cli-io.js';
import { typedFlag } from '../shared/connection.js';
import type { ConnectionFlags } from '../shared/connection.js';
import { withAdmin } from '../shared/admin.js';

/**
 * Describes the dead letters that a service leaves on JetStream when it moves back. Its queues are found through its
 * replay subscriptions. The position has already moved, so a failure to count them is only reported.
 */
export async function describeOpenDeadLetters(
  moved: readonly MovedPosition[],
  flags: ConnectionFlags,
  io: CliIo,
): Promise<string[]> {
  const lines: string[] = [];
  for (const queue of new Set(moved.flatMap(({ channel }) => replayedSubject(channel) ?? []))) {
    const advice = `to list them: ${formatListCommand(queue, flags)}`;
    try {
      const { open } = await withAdmin(flags, io, (admin) => admin.deadLetters.export({ queue }));
      if (open === 0) continue;
      const count = formatCount(open, 'open dead letter');
      lines.push(`${queue} has ${count} on JetStream; those that were created there are not on STAN`, advice);
    } catch (error) {
      lines.push(
        `${queue} may have open dead letters on JetStream, but counting them failed: ${errorText(error)}`,
        advice,
      );
    }
  }
  return lines;
}

function formatListCommand(queue: string, flags: ConnectionFlags): string {
  const { driver, servers, creds, tlsCa, tlsCert, tlsKey, tlsFirst, jsDomain, inboxPrefix } = flags;
  const tls = { 'tls-ca': tlsCa, 'tls-cert': tlsCert, 'tls-key': tlsKey };
  const values = { driver, servers, creds, ...tls, 'js-domain': jsDomain, 'inbox-prefix': inboxPrefix };
  return [
    `nestjs-stan dead-letters list ${formatShellOption('subject', queue)}`,
    ...Object.entries(values).flatMap(([name, value]) => (value ? typedFlag(name, value) : [])),
    ...(tlsFirst === true ? ['--tls-first'] : []),
  ].join(' ');
}
