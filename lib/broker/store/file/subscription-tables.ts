import type { RecoveredSubscription, SubscriptionRecord, SubscriptionTable } from '../store.js';
import type { Database } from './database.js';

/**
 * The subscriptions of one channel, and their unacked deliveries. A row of `pending` has one bit for each of 32 sequences,
 * and is written once per transaction: a statement for each delivery and ack would take most of the broker's time.
 */
export class SubscriptionTables implements SubscriptionTable {
  /** By subscription. */
  private readonly changes = new Map<number, PendingChanges>();

  constructor(
    private readonly database: Database,
    private readonly channel: number,
  ) {}

  recover(): RecoveredSubscription[] {
    const { database, channel } = this;
    const sql = 'SELECT id, last_sent AS lastSent, record FROM subscriptions WHERE channel = ? ORDER BY id';
    const pendingSql = 'SELECT block, bits FROM pending WHERE channel = ? AND subscription = ? ORDER BY block';
    return database
      .read<{ id: number; lastSent: number; record: string }>(sql, channel)
      .map(({ id, lastSent, record }) => ({
        record: { ...(JSON.parse(record) as SubscriptionRecord), lastSent },
        pending: database.read<PendingRow>(pendingSql, channel, id).flatMap(toSequences),
      }));
  }

  create(record: SubscriptionRecord): void {
    this.database.writeDeferred();
    const sql = 'REPLACE INTO subscriptions VALUES (?, ?, ?, ?)';
    this.database.write(sql, this.channel, record.id, record.lastSent, JSON.stringify(record));
  }

  update(record: SubscriptionRecord): void {
    const sql = 'UPDATE subscriptions SET last_sent = max(last_sent, ?), record = ? WHERE channel = ? AND id = ?';
    this.database.write(sql, record.lastSent, JSON.stringify(record), this.channel, record.id);
  }

  delete(id: number): void {
    this.database.writeDeferred();
    this.database.write('DELETE FROM subscriptions WHERE channel = ? AND id = ?', this.channel, id);
  }

  addPending(id: number, sequence: number): void {
    this.changeBlock(id, sequence).added |= toBit(sequence);
  }

  ackPending(id: number, sequence: number): void {
    const change = this.changeBlock(id, sequence);
    change.added &= ~toBit(sequence);
    change.acked |= toBit(sequence);
  }

  private changeBlock(id: number, sequence: number): BlockChange {
    const changes = this.changes.getOrInsertComputed(id, () => {
      const created: PendingChanges = { lastSent: 0, blocks: new Map() };
      this.database.defer(() => this.writeChanges(id, created));
      return created;
    });
    changes.lastSent = Math.max(changes.lastSent, sequence);
    return changes.blocks.getOrInsertComputed(Math.floor(sequence / blockSize), () => ({ added: 0, acked: 0 }));
  }

  private writeChanges(id: number, { lastSent, blocks }: PendingChanges): void {
    const { database, channel } = this;
    this.changes.delete(id);
    for (const [block, { added, acked }] of blocks) {
      database.write(changeBitsSql, block, added >>> 0, channel, id, acked >>> 0);
      if (added === 0) database.write(deleteEmptySql, channel, id, block);
    }
    database.write(raiseLastSentSql, lastSent, channel, id);
  }
}

interface PendingChanges {
  lastSent: number;
  readonly blocks: Map<number, BlockChange>;
}

/** The bits of `acked` are cleared first, and those of `added` are then set. */
interface BlockChange {
  added: number;
  acked: number;
}

interface PendingRow {
  readonly block: number;
  readonly bits: number;
}

const blockSize = 32;

const toBit = (sequence: number): number => 1 << (sequence % blockSize);

function toSequences({ block, bits }: PendingRow): number[] {
  const sequences = Array.from({ length: blockSize }, (_, index) => block * blockSize + index);
  return sequences.filter((sequence) => (bits & toBit(sequence)) !== 0);
}

const changeBitsSql = `
  INSERT INTO pending
  SELECT channel, id, ?, ? FROM subscriptions WHERE channel = ? AND id = ?
  ON CONFLICT DO UPDATE SET bits = (bits & ~CAST(? AS INTEGER)) | excluded.bits`;

const deleteEmptySql = 'DELETE FROM pending WHERE channel = ? AND subscription = ? AND block = ? AND bits = 0';

const raiseLastSentSql = 'UPDATE subscriptions SET last_sent = max(last_sent, ?) WHERE channel = ? AND id = ?';
