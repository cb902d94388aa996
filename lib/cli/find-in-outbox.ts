import type { OutboxEntry } from '../core/outbox/outbox-admin.js';
import type { StoredMessage } from './shared/channel-reader.js';
import type { CliIo } from './shared/cli-io.js';
import { printMessage } from './shared/cli-io.js';
import { toOutboxJson, withOutbox } from './shared/outbox.js';
import { formatAge, printJson } from './shared/output.js';

/** A search by payload reads each event with a query of its own. */
const maxSearched = 1_000;

interface FindFlags {
  readonly database?: string;
  readonly schema: string;
  readonly id?: string;
  readonly sequence?: number;
  readonly json?: boolean;
}

/** Prints the matching events that are still in the outbox of `--database`. Resolves with false if there are none. */
export async function printOutboxEvents(
  subject: string,
  { database, schema, id, sequence, json }: FindFlags,
  matches: (event: StoredMessage) => boolean,
  io: CliIo,
): Promise<boolean> {
  if (database === undefined || sequence !== undefined) return false;
  const now = io.now().getTime();
  const found = await withOutbox({ url: database, schema }, 'read', async (outbox) => {
    const matching = id === undefined ? [] : await outbox.list({ subject, id }, now, maxSearched);
    if (matching.length > 0) return matching;
    const entries = await outbox.list({ subject }, now, maxSearched);
    if (entries.length === maxSearched)
      printMessage(io.stderr, `searched only the first ${maxSearched} events in the outbox`);
    for (const entry of entries) {
      const data = await outbox.readPayload(entry);
      const unpublished = { subject, headerText: entry.headerText, sequence: 0, storedAt: new Date(0), timestampNs: 0 };
      if (data !== undefined && matches({ ...unpublished, data })) matching.push(entry);
    }
    return matching;
  });
  if (found === undefined || found.length === 0) return false;
  if (json === true)
    printJson(
      io,
      found.map((entry) => ({ subject, id: entry.id, outbox: toOutboxJson(entry), services: [], deadLetters: [] })),
    );
  else
    for (const entry of found)
      printMessage(
        io.stdout,
        `${subject} "${entry.id}" is in the outbox of ${entry.service}: ${describeState(entry, now)}`,
      );
  return true;
}

function describeState({ state, addedAtMs, dueAtMs = addedAtMs, error = '' }: OutboxEntry, now: number): string {
  if (state === 'later') return `delayed until ${new Date(dueAtMs).toISOString()}`;
  return `${state} for ${formatAge(now - addedAtMs)}${state === 'refused' ? `: ${error}` : ''}`;
}
