import type { Command } from 'commander';
import type { StoredMessage } from '../../admin/shared/channel-reader.js';
import { isTooDeepToPrint } from '../../admin/shared/exact-json.js';
import { readPayload } from '../../admin/shared/payload.js';
import { requireChannel } from '../../admin/shared/session.js';
import type { Driver } from '../../core/driver/driver.js';
import { isPattern } from '../../core/options/subject-patterns.js';
import { decodeHeaders } from '../../core/payload/headers.js';
import type { ChannelInfo, ChannelSource } from '../../core/reports/channel-info.js';
import type { CliIo } from './cli-io.js';
import type { ConnectionFlags } from './connection.js';
import { addConnectionFlags, withChannels } from './connection.js';
import { toHandledSubject } from './program.js';

/** Adds the channel argument and the connection flags. */
export function addChannelFlags(command: Command, io: Pick<CliIo, 'env'>): Command {
  return addConnectionFlags(command, io).argument(
    '<channel>',
    'the channel, as "nestjs-stan channels" shows it',
    toHandledSubject,
  );
}

/**
 * Opens a session to read an existing channel. Subscribing to an unknown name would create it.
 * @throws AdminError if the channel does not exist
 */
export function withExistingChannel<T>(
  flags: ConnectionFlags,
  io: CliIo,
  subject: string,
  work: (channel: ChannelInfo, driver: Driver, channels: ChannelSource) => Promise<T>,
): Promise<T> {
  return withChannels(flags, io, async (channels, connect) => {
    // The events can be read even if some consumers are unavailable.
    const channel = await requireChannel(channels, subject, () => undefined);
    return work(channel, (await connect()).driver, channels);
  });
}

/** An event in `--json` output. `data` is the parsed JSON or the text; a binary payload is in `base64`. */
export interface EventJson {
  readonly sequence: number;
  readonly storedAt: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly data?: unknown;
  readonly base64?: string;
}

export function toEventJson({ sequence, storedAt, data, headerText }: StoredMessage): EventJson {
  const headers = Object.fromEntries(decodeHeaders(headerText));
  return { sequence, storedAt: storedAt.toISOString(), headers, ...toPayloadJson(data) };
}

export function toPayloadJson(data: Buffer): Pick<EventJson, 'data' | 'base64'> {
  const payload = readPayload(data);
  if (payload.kind === 'binary') return { base64: data.toString('base64') };
  return { data: payload.kind === 'json' && !isTooDeepToPrint(payload.value) ? payload.value : payload.text };
}

/** Returns the JSON formatter for a channel. For a wildcard it adds each event's subject. */
export function createEventFormatter(
  read: string,
): (event: StoredMessage) => EventJson & { readonly subject?: string } {
  return isPattern(read) ? (event) => ({ subject: event.subject, ...toEventJson(event) }) : toEventJson;
}
