import { parseClient } from './tables.js';
import type { Tables } from './tables.js';
import type { ChannelStore, ServerRecord, SubscriptionRecord } from '../store.js';
import type { LmdbRows } from './lmdb-rows.js';

interface ChannelRow {
  readonly name: string;
  readonly firstSequence: number;
  readonly lastSequence: number;
}

/** Copies everything that an LMDB store holds. Throws if a row is damaged or a message is missing. */
export function copyRows(rows: LmdbRows, tables: Tables): { events: number; channels: number } {
  const [clients, channels] = [rows.keys('C'), rows.keys('H')];
  if (rows.keys('V').length + clients.length + channels.length > 0)
    tables.saveServer(rows.readJson('V', 'the cluster id') as ServerRecord);
  for (const key of clients) tables.putClient(parseClient(rows.read(key, 'a client').toString()));
  let events = 0;
  for (const key of channels) {
    const row = rows.readJson(key, 'a channel') as ChannelRow;
    const channel = tables.createChannel(row.name, Math.max(0, row.firstSequence - 1));
    copyMessages(rows, key.slice(1), channel, row.lastSequence);
    copySubscriptions(rows, key.slice(1), channel);
    events += channel.messages.count;
  }
  return { events, channels: channels.length };
}

function copyMessages(rows: LmdbRows, channel: string, { name, messages }: ChannelStore, lastSequence: number): void {
  for (const key of rows.keys(`M${channel}`)) {
    const last = readNumber(key, 5);
    const body = rows.read(key, `message ${last} of channel ${name}`);
    const block = rows.version === 1 ? [{ time: body.readBigInt64BE(), data: body.subarray(8) }] : splitBlock(body);
    for (const [index, { time, data }] of block.entries()) {
      const sequence = last - block.length + 1 + index;
      const expected = messages.lastSequence + 1;
      if (sequence > expected) throw new Error(`message ${expected} of channel ${name} is missing`);
      // The first block may begin with messages that a limit has removed.
      if (sequence === expected) messages.append(sequence, time, data);
    }
  }
  if (messages.lastSequence !== lastSequence)
    throw new Error(`channel ${name} ends at ${messages.lastSequence} and not at ${lastSequence}`);
}

/** A block has a count (4 bytes), and then for each message its time (8), its length (4) and its data. */
function splitBlock(body: Buffer): { time: bigint; data: Buffer }[] {
  const messages = [];
  for (let at = 4; at < body.length;) {
    const end = at + 12 + body.readUInt32BE(at + 8);
    messages.push({ time: body.readBigInt64BE(at), data: body.subarray(at + 12, end) });
    at = end;
  }
  return messages;
}

function copySubscriptions(rows: LmdbRows, channel: string, { name, subscriptions }: ChannelStore): void {
  for (const key of rows.keys(`S${channel}`))
    subscriptions.create(rows.readJson(key, `a subscription of channel ${name}`) as SubscriptionRecord);
  for (const key of rows.keys(`P${channel}`)) {
    const [id, number] = [readNumber(key, 5), readNumber(key, 13)];
    if (rows.version === 1) {
      subscriptions.addPending(id, number);
      continue;
    }
    const bits = rows.read(key, `the row of unacked deliveries of subscription ${id}`);
    for (let bit = 0; bit < 1_024; bit += 1) {
      if ((bits.readUInt8(bit >> 3) & (1 << (bit & 7))) !== 0) subscriptions.addPending(id, number * 1_024 + bit);
    }
  }
}

function readNumber(key: string, offset: number): number {
  return Number(Buffer.from(key, 'latin1').readBigUInt64BE(offset));
}
