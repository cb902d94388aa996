import { findDueTime } from '../drivers/jetstream/delayed/schedule.js';
import type { CliIo } from './shared/cli-io.js';
import { printMessage } from './shared/cli-io.js';
import type { Connect, ConnectionFlags } from './shared/connection.js';
import { isJetStream } from './shared/connection.js';
import { connectToApi } from './shared/jetstream-api.js';
import { printJson } from './shared/output.js';

/** Prints when the delayed event with this id is due. Resolves with false if there is no such event. */
export async function printDelayedEvent(
  connect: Connect,
  subject: string,
  { id, json, ...flags }: ConnectionFlags & { readonly id?: string; readonly json?: boolean },
  io: CliIo,
): Promise<boolean> {
  if (id === undefined || !isJetStream(flags)) return false;
  const { api } = await connectToApi(connect, flags);
  const dueAt = await findDueTime(api, subject, id);
  if (dueAt === undefined) return false;
  if (json === true) printJson(io, [{ subject, id, dueAt, services: [], deadLetters: [] }]);
  else printMessage(io.stdout, `${subject} "${id}" is delayed: it waits, and goes out at ${dueAt}`);
  return true;
}
