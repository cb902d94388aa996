import { StoreCorruptError } from '../../base/errors.js';
import type { ChannelStore, ClientRecord, RecoveredState, ServerRecord } from '../store.js';
import type { Database } from './database.js';
import { MessageTable } from './message-table.js';
import { RecentMessages } from './recent-messages.js';
import { SubscriptionTables } from './subscription-tables.js';

/** The tables of format version 3. */
export class Tables {
  private readonly recent = new RecentMessages();

  constructor(private readonly database: Database) {}

  create(): void {
    this.database.exec(schema);
  }

  deleteAll(): void {
    this.database.writeDeferred();
    for (const table of ['server', 'clients', 'channels']) this.database.write(`DELETE FROM ${table}`);
  }

  /** @throws StoreCorruptError */
  recover(): RecoveredState | undefined {
    const { database } = this;
    const [damage] = database.read<{ finding: string }>(findDamage);
    if (damage !== undefined) throw new StoreCorruptError(database.path, damage.finding);
    const [server] = database.read<ServerRecord>('SELECT cluster_id AS clusterId FROM server');
    if (server === undefined) return undefined;
    const clients = database.read<{ record: string }>('SELECT record FROM clients ORDER BY id');
    const channels = database.read<{ id: number; name: string }>('SELECT id, name FROM channels ORDER BY id');
    return {
      server: { clusterId: server.clusterId },
      clients: clients.map(({ record }) => parseClient(record)),
      channels: channels.map(({ id, name }) => {
        const subscriptions = new SubscriptionTables(database, id);
        const store = { name, messages: MessageTable.recover(database, this.recent, id), subscriptions };
        return { store, subscriptions: subscriptions.recover() };
      }),
    };
  }

  saveServer({ clusterId }: ServerRecord): void {
    this.database.write('REPLACE INTO server (rowid, cluster_id) VALUES (1, ?)', clusterId);
  }

  /** The first message of the channel will have the sequence `removedThrough + 1`. */
  createChannel(name: string, removedThrough = 0): ChannelStore {
    const { database } = this;
    const sql = 'INSERT INTO channels (name, removed_through) VALUES (?, ?) RETURNING id';
    const id = database.write<{ id: number }>(sql, name, removedThrough)[0]?.id ?? 0; // no row if the store has failed
    const messages = new MessageTable(database, this.recent, id, removedThrough);
    return { name, messages, subscriptions: new SubscriptionTables(database, id) };
  }

  deleteChannel(name: string): void {
    // The next channel may get the same id.
    this.database.writeDeferred();
    this.recent.clear();
    this.database.write('DELETE FROM channels WHERE name = ?', name);
  }

  putClient(record: ClientRecord): void {
    const json = JSON.stringify({ ...record, connectionId: Buffer.from(record.connectionId).toString('base64') });
    this.database.write('REPLACE INTO clients VALUES (?, ?)', record.clientId, json);
  }

  deleteClient(clientId: string): void {
    this.database.write('DELETE FROM clients WHERE id = ?', clientId);
  }
}

/** All format versions store a client as the same JSON. */
export function parseClient(json: string): ClientRecord {
  const record = JSON.parse(json) as Omit<ClientRecord, 'connectionId'> & { connectionId: string };
  return { ...record, connectionId: Buffer.from(record.connectionId, 'base64') };
}

const schema = `
  BEGIN;
  CREATE TABLE IF NOT EXISTS server (cluster_id TEXT NOT NULL);
  CREATE TABLE IF NOT EXISTS clients (id TEXT PRIMARY KEY, record TEXT NOT NULL);
  CREATE TABLE IF NOT EXISTS channels (
    id INTEGER PRIMARY KEY,
    name TEXT NOT NULL UNIQUE,
    removed_through INTEGER NOT NULL
  );
  CREATE TABLE IF NOT EXISTS messages (
    channel INTEGER REFERENCES channels ON DELETE CASCADE,
    sequence INTEGER,
    timestamp_ns INTEGER NOT NULL,
    checksum INTEGER NOT NULL,
    data BLOB NOT NULL,
    PRIMARY KEY (channel, sequence)
  );
  CREATE TABLE IF NOT EXISTS subscriptions (
    channel INTEGER REFERENCES channels ON DELETE CASCADE,
    id INTEGER,
    last_sent INTEGER NOT NULL,
    record TEXT NOT NULL,
    PRIMARY KEY (channel, id)
  ) WITHOUT ROWID;
  CREATE TABLE IF NOT EXISTS pending (
    channel INTEGER,
    subscription INTEGER,
    block INTEGER,
    bits INTEGER NOT NULL,
    PRIMARY KEY (channel, subscription, block),
    FOREIGN KEY (channel, subscription) REFERENCES subscriptions ON DELETE CASCADE
  ) WITHOUT ROWID;
  COMMIT;
`;

/** SQLite checks the structure of its file, but has no checksums for the contents. */
const findDamage = `
  SELECT quick_check AS finding
  FROM pragma_quick_check
  WHERE quick_check <> 'ok'
  UNION ALL
  SELECT format('message %d of channel %s has a wrong checksum', sequence, name)
  FROM messages JOIN channels ON id = channel
  WHERE crc32(data) <> checksum
  UNION ALL
  SELECT format('a message of channel %s is missing', name)
  FROM messages JOIN channels ON id = channel
  GROUP BY id
  HAVING max(sequence) <> removed_through + count(*)
  LIMIT 1
`;
